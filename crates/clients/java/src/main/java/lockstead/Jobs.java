package lockstead;

/** The warnings about a scheduled job, and the report of a run's success. */
final class Jobs {
  private Jobs() {}

  /** Shows a node's doubts about a schedule or a zone, each once. */
  static void logWarnings(String name, Json response) {
    for (String warning : response.list("warnings", String.class)) {
      Log.warnOnce("the job " + Text.quote(name) + ": " + Text.plain(warning));
    }
  }

  /** Releases a run of a job as done. It tries while the lock is valid. */
  static void recordSuccess(RetryNodes cluster, RegistryLease lease) {
    Grant grant = lease.grant;
    RetryLoop loop = RetryLoop.toEnd(cluster, lease.deadlineMs());
    try {
      Request release = Request.release(grant.name(), grant.token(), "done");
      Threads.uninterruptibly(() -> loop.release(release)).orThrow();
    } catch (LocksteadException e) {
      // "Not the holder" proves nothing after a repeat. Only the job's record does.
      if (!(loop.mayHaveTakenEffect() && hasSucceeded(cluster, lease))) {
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

  private static boolean hasSucceeded(RetryNodes cluster, RegistryLease lease) {
    Grant grant = lease.grant;
    RetryLoop loop = RetryLoop.toEnd(cluster, Clock.nowMs() + cluster.timeoutMs);
    try {
      Reply record = Threads.uninterruptibly(() -> loop.ask(Request.job(grant.name())));
      return record.isSuccess()
          && record.body().object("last_success").number("fence") == grant.fence();
    } catch (UnavailableException e) {
      return false;
    }
  }
}
