package lockstead;

import static java.lang.System.Logger.Level.WARNING;

import java.lang.invoke.MethodHandles;
import java.lang.ref.WeakReference;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Function;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.jspecify.annotations.Nullable;

/** The parts of a client, and the steps that need several of them. */
final class GuardLifecycle {
  /** The shortest TTL that a cluster grants. */
  private static final long KEEP_MS_MIN = 100;

  private static final int NAMES_SHOWN_MAX = 10;

  /** How often a closed client checks whether its last lock has ended. */
  private static final long LOOK_MS = 100;

  final RetryNodes cluster;
  final CleanupQueue chores;
  final Renewer renewer;
  final Admission admission;
  final AdmissionWaiters waiters = new AdmissionWaiters();
  final Map<String, String> labels = Host.labels();

  private final AtomicLong allowedKeepMs = new AtomicLong(KEEP_MS_MIN);

  /** The locks that were held at the client's close. They stay here after they have ended. */
  private final Set<RegistryLease> heldAtClose = ConcurrentHashMap.newKeySet();

  /** How many guards have left the renewer, and are sending their last request. */
  private final AtomicInteger endsUnderWay = new AtomicInteger();

  static {
    // A class that is first needed while the heap is full stays unusable for good.
    for (Class<?> needed :
        List.of(RegistryCallerHolds.class, Log.class, LostReason.class, Text.class)) {
      try {
        MethodHandles.lookup().ensureInitialized(needed);
      } catch (IllegalAccessException e) {
        throw new LinkageError("the class is in this package", e);
      }
    }
  }

  GuardLifecycle(RetryNodes cluster) {
    this.cluster = cluster;
    admission = new Admission(cluster);
    chores = new CleanupQueue(cluster);
    renewer = new Renewer(cluster);
  }

  Grant acquire(Claim claim) throws InterruptedException {
    Claim.require(claim.options().keepMs() == 0, "keep needs a guard: use lock");
    Registry.Flight flight = Registry.beginAcquire(claim);
    Grant grant = null;
    try {
      AcquireCall acquisition = new AcquireCall(this, claim, flight);
      RegistryCallerHolds.noteBareAcquire();
      grant = new Grant(acquisition.run().body());
      return grant;
    } finally {
      flight.entry.endAcquire(flight, grant, null);
    }
  }

  Guard lock(Claim asked, RegistryLease.Scope scope) throws InterruptedException {
    Claim claim = checkKeep(asked);
    Registry.Flight flight = Registry.beginAcquire(claim);
    Registry.Entry owner = flight.entry;
    RegistryLease lease = null;
    try {
      Reply granted = new AcquireCall(this, claim, flight).run();
      lease = new RegistryLease(claim, scope, new Grant(granted.body()), granted, cluster);
    } finally {
      owner.endAcquire(flight, lease == null ? null : lease.grant, lease);
    }
    Guard guard = new Guard(this, lease, owner);
    lease.guard = new WeakReference<>(guard);
    try {
      keepAlive(lease);
    } catch (RuntimeException | Error e) { // The lock is left to expire.
      lease.end();
      owner.end(lease, null);
      throw e;
    }
    return guard;
  }

  private void keepAlive(RegistryLease lease) {
    RegistryCallerHolds.add(lease);
    if (!lease.isHeld()) { // A release by the bare token may have come first.
      RegistryCallerHolds.remove(lease);
    }
    renewer.add(lease);
    cluster.checkOpen(); // A close may have missed this lease.
  }

  /** Stops the renewals. Returns false if that has happened before, or else needs a finishEnd. */
  boolean beginEnd(RegistryLease lease) {
    endsUnderWay.incrementAndGet();
    renewer.remove(lease);
    boolean isFirst = lease.end();
    if (!isFirst) {
      endsUnderWay.decrementAndGet();
    }
    return isFirst;
  }

  void finishEnd() {
    endsUnderWay.decrementAndGet();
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
    RetryLoop call = new RetryLoop(cluster, waitUntilMs + cluster.timeoutMs);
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
  void keep(RegistryLease lease, long restMs) {
    RetryLoop call = RetryLoop.toEnd(cluster, lease.deadlineMs());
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
  void release(Request release, RetryLoop call) {
    if (!Threads.uninterruptibly(() -> admission.releases.take(call::deadlineMs))) {
      throw new UnavailableException(
          "the cluster can't keep up with this client's releases, so nothing was sent");
    }
    try {
      Reply reply = Threads.uninterruptibly(() -> call.release(release));
      if (!(reply.is("not_holder")
          && call.mayHaveTakenEffect())) { // An earlier copy may have released it.
        reply.orThrow();
      }
    } finally {
      admission.releases.add(1);
    }
  }

  /** Releases a run of a job as done. It tries while the lock is valid. */
  void recordSuccess(RegistryLease lease) {
    Grant grant = lease.grant;
    RetryLoop call = RetryLoop.toEnd(cluster, lease.deadlineMs());
    try {
      Request release = Request.release(grant.name(), grant.token(), "done");
      Threads.uninterruptibly(() -> call.release(release)).orThrow();
    } catch (LocksteadException e) {
      // "Not the holder" proves nothing after a repeat. Only the job's record does.
      if (!(call.mayHaveTakenEffect() && hasSucceeded(lease))) {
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

  private boolean hasSucceeded(RegistryLease lease) {
    Grant grant = lease.grant;
    RetryLoop call = RetryLoop.toEnd(cluster, Clock.nowMs() + cluster.timeoutMs);
    try {
      Reply record = Threads.uninterruptibly(() -> call.ask(Request.job(grant.name())));
      return record.isSuccess()
          && record.body().object("last_success").number("fence") == grant.fence();
    } catch (UnavailableException e) {
      return false;
    }
  }

  void close() {
    cluster.close();
    List<RegistryLease> held = renewer.leases().stream().filter(RegistryLease::isHeld).toList();
    heldAtClose.addAll(held);
    for (RegistryLease lease : held) {
      if (!lease.outlastsClient()) {
        lease.lose(LostReason.EXPIRED, "its client was closed");
      } else if (!lease.isOfAdapter()) {
        lease.reportLoss(LostReason.EXPIRED, "its client was closed");
      }
    }
    warnOfLocksThatOutlast(held);
    if (isUsed()) {
      long giveUpAtMs = Clock.nowMs() + Threads.CLOSE_MS_MAX;
      held.forEach(lease -> lease.awaitCallbacks(giveUpAtMs));
    }
    shutDownWhenUnused();
    Log.flush();
  }

  /**
   * After the close, a loss that some work of this client was told of, or null. Any job may have
   * watched that lock instead of its own, from any thread, and may have stopped early.
   */
  @Nullable NotHolderException reportThatStopsWork() {
    return heldAtClose.stream()
        .filter(lease -> lease.stopsAtLoss && lease.isReportedLost())
        .findAny()
        .map(RegistryLease::reportedLoss)
        .orElse(null);
  }

  private static void warnOfLocksThatOutlast(List<RegistryLease> held) {
    List<String> names =
        held.stream()
            .filter(RegistryLease::outlastsClient)
            .limit(NAMES_SHOWN_MAX)
            .map(lease -> Text.quote(lease.grant.name()))
            .toList();
    if (!names.isEmpty()) {
      Log.later(
          WARNING,
          "the client is closed, but renews the locks of running tasks until their unlock, such as "
              + String.join(", ", names),
          null);
    }
  }

  /** Whether a lock still needs the threads and connections of the closed client. */
  private boolean isUsed() {
    // A guard is counted before it leaves the renewer, so this order misses none.
    return renewer.leases().stream().anyMatch(RegistryLease::isHeld) || endsUnderWay.get() > 0;
  }

  private void shutDownWhenUnused() {
    if (isUsed()) {
      cluster.threads.after(LOOK_MS, this::shutDownWhenUnused);
    } else {
      renewer.stop();
      cluster.shutDown();
    }
  }
}
