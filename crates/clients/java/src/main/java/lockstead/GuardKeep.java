package lockstead;

import java.time.Duration;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Function;

/** The keep of a lock after its work: a check of the length beforehand, and the last renewal. */
final class GuardKeep {
  /** The shortest TTL that a cluster grants. */
  private static final long KEEP_MS_MIN = 100;

  private final RetryNodes cluster;
  private final AtomicLong allowedKeepMs = new AtomicLong(KEEP_MS_MIN);

  GuardKeep(RetryNodes cluster) {
    this.cluster = cluster;
  }

  /**
   * A node checks the length of a renewal before its token, so a token that nobody has asks without
   * a change. Returns the claim with the rest of its wait.
   */
  Claim check(Claim claim) throws InterruptedException {
    long keepMs = claim.options().keepMs();
    if (keepMs <= allowedKeepMs.get()) {
      return claim;
    }
    long waitUntilMs = Clock.nowMs() + claim.options().waitMs();
    RetryLoop loop = new RetryLoop(cluster, waitUntilMs + cluster.timeoutMs);
    Reply reply = loop.ask(Request.keep(claim.name(), "0".repeat(32), keepMs));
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
  void send(RegistryLease lease, long restMs) {
    RetryLoop loop = RetryLoop.toEnd(cluster, lease.deadlineMs());
    Function<Long, Reply> keepFor =
        lengthMs ->
            Threads.uninterruptibly(
                () -> loop.ask(Request.keep(lease.grant.name(), lease.grant.token(), lengthMs)));
    Reply reply = keepFor.apply(Math.max(restMs, KEEP_MS_MIN));
    if (reply.is("invalid_ttl")) { // The work is done, so the others must not start it right now.
      long maxMs = reply.body().number("max");
      long longestMs = maxMs > 0 ? maxMs : lease.ttlMs;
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
}
