package lockstead;

import java.lang.ref.WeakReference;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Function;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The parts of a client, and the steps that need several of them. */
final class Engine {
  /** The shortest TTL that a cluster grants. */
  private static final long KEEP_MS_MIN = 100;

  final Cluster cluster;
  final Chores chores;
  final Renewer renewer;
  final Admission admission;
  final Waiters waiters = new Waiters();
  final Map<String, String> labels = Host.labels();

  private final AtomicLong allowedKeepMs = new AtomicLong(KEEP_MS_MIN);

  Engine(Cluster cluster) {
    this.cluster = cluster;
    admission = new Admission(cluster);
    chores = new Chores(cluster);
    renewer = new Renewer(cluster);
  }

  Grant acquire(Claim claim) throws InterruptedException {
    Claim.require(claim.options().keepMs() == 0, "keep needs a guard: use lock");
    Owners.Entry owner = Owners.beginAcquire(claim);
    Grant grant = null;
    try {
      grant = new Grant(new Acquisition(this, claim, owner).run().body());
      return grant;
    } finally {
      owner.endAcquire(grant, null);
    }
  }

  Guard lock(Claim asked) throws InterruptedException {
    Claim claim = checkKeep(asked);
    Owners.Entry owner = Owners.beginAcquire(claim);
    Lease lease = null;
    try {
      Reply granted = new Acquisition(this, claim, owner).run();
      lease = new Lease(claim, new Grant(granted.body()), granted, cluster.threads);
    } finally {
      owner.endAcquire(lease == null ? null : lease.grant, lease);
    }
    Guard guard = new Guard(this, lease, owner);
    lease.guard = new WeakReference<>(guard);
    renewer.add(lease);
    return guard;
  }

  /**
   * A node checks the length of a renewal before its token, so a token that nobody has asks without
   * a change. Returns the claim with the rest of its wait.
   */
  private Claim checkKeep(Claim claim) throws InterruptedException {
    long keepMs = claim.options().keepMs();
    if (keepMs <= allowedKeepMs.get()) {
      return claim;
    }
    long waitUntilMs = Clock.nowMs() + claim.options().waitMs();
    Call call = new Call(cluster, waitUntilMs + cluster.timeoutMs);
    Reply reply = call.ask(Request.keep(claim.name(), "0".repeat(32), keepMs));
    if (reply.is("invalid_ttl")) {
      throw keepTooLong(keepMs, reply, "");
    }
    if (reply.is("not_holder")) { // The acquire meets any other refusal too, and reports it.
      allowedKeepMs.accumulateAndGet(keepMs, Math::max);
    }
    Duration rest = Duration.ofMillis(Math.max(waitUntilMs - Clock.nowMs(), 0));
    return Claim.of(claim.name(), claim.options().waitUpTo(rest));
  }

  /**
   * Marks the work as done, and renews the lock one last time. It tries while the lock is valid.
   */
  void keep(Lease lease, long restMs) {
    Call call = new Call(cluster, lease.deadlineMs());
    Function<Long, Reply> keepFor =
        lengthMs ->
            Threads.uninterruptibly(
                () -> call.ask(Request.keep(lease.grant.name(), lease.grant.token(), lengthMs)));
    Reply reply = keepFor.apply(Math.max(restMs, KEEP_MS_MIN));
    if (reply.is("invalid_ttl")) { // The work is done, so the others must not start it right now.
      Matcher range =
          Pattern.compile("from \\d+ to (\\d{1,15})").matcher(reply.body().string("allowed"));
      long longestMs = range.find() ? Long.parseLong(range.group(1)) : lease.ttlMs;
      keepFor.apply(longestMs).orThrow();
      throw keepTooLong(
          restMs, reply, " The lock is kept for " + Text.length(longestMs) + " instead.");
    }
    reply.orThrow();
  }

  private static RefusedException keepTooLong(long keepMs, Reply reply, String consequence) {
    return new RefusedException(
        reply.code(),
        "keep is "
            + Text.length(keepMs)
            + ", which is more than the longest ttl of this cluster."
            + consequence
            + " To allow more, start the nodes with a higher --ttl-max-ms.");
  }

  /** Releases a token. An interrupt doesn't stop it. */
  void release(Request release, long deadlineMs) {
    if (!Threads.uninterruptibly(() -> admission.releases.take(() -> deadlineMs))) {
      throw new UnavailableException(
          "the cluster can't keep up with this client's releases, so nothing was sent");
    }
    try {
      Call call = new Call(cluster, deadlineMs);
      Reply reply = Threads.uninterruptibly(() -> call.ask(release));
      if (!(reply.is("not_holder")
          && call.mayHaveTakenEffect())) { // An earlier copy may have released it.
        reply.orThrow();
      }
    } finally {
      admission.releases.add(1);
    }
  }

  /** Releases a run of a job as done. It tries while the lock is valid. */
  void recordSuccess(Lease lease) {
    Grant grant = lease.grant;
    Call call = new Call(cluster, lease.deadlineMs());
    try {
      Threads.uninterruptibly(() -> call.ask(Request.release(grant.name(), grant.token(), "done")))
          .orThrow();
    } catch (LocksteadException e) {
      // "Not the holder" proves nothing after a repeat. Only the job's record does.
      if (!(call.mayHaveTakenEffect() && hasSucceeded(grant))) {
        LostReason reason =
            e instanceof NotHolderException lost ? lost.reason() : LostReason.EXPIRED;
        throw new NotHolderException(
            reason,
            "the success of the job "
                + Text.quote(grant.name())
                + " was not confirmed, so it may run again: "
                + e.getMessage());
      }
    }
  }

  private boolean hasSucceeded(Grant grant) {
    try {
      Reply record =
          Threads.uninterruptibly(() -> new Call(cluster).ask(Request.job(grant.name())));
      return record.isSuccess()
          && record.body().object("last_success").number("fence") == grant.fence();
    } catch (UnavailableException e) {
      return false;
    }
  }

  void close() {
    cluster.close();
    renewer.close();
    cluster.threads.close();
  }
}
