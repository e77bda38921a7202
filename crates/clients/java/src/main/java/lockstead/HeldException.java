package lockstead;

import java.time.Instant;
import java.util.Optional;

/** Somebody else has the lock, or has done the work. Try again later, or wait for longer. */
public final class HeldException extends LocksteadException {
  private static final long serialVersionUID = 1;

  private final String name;
  private final Json error;

  HeldException(Claim claim, Reply reply) {
    super((claim.isPool() ? "no lock of the pool is free: " : "") + describe(claim.name(), reply));
    error = reply.body();
    name = error.optional("name").orElse(claim.name());
  }

  private static String describe(String asked, Reply reply) {
    Json error = reply.body();
    LockState lock = new LockState(error.optional("name").orElse(asked), error);
    Optional<Job.Run> success = Job.Run.in(error, "last_success");
    if (success.isPresent() && !error.has("paused")) {
      Job.Run run = success.get();
      return Text.quote(lock.name())
          + ": the period of "
          + run.period()
          + " is already done: "
          + Text.plain(run.host().orElse("an unnamed host"))
          + " ran it at "
          + run.startedAt();
    }
    String earlierRun =
        error
            .instant("holder_period")
            .filter(period -> error.instant("period").filter(period::isBefore).isPresent())
            .map(period -> "; it still runs the earlier period of " + period)
            .orElse("");
    return lock.holders().isEmpty()
        ? Text.quote(lock.name()) + ": " + reply.message()
        : lock + earlierRun;
  }

  /**
   * The lock that is in the way. It has no holders if only waiters are, or if the job is already
   * done.
   */
  public LockState lock() {
    return new LockState(name, error);
  }

  /** Whether this period of a scheduled job has succeeded, or the job is paused. */
  public boolean isAlreadyDone() {
    return error.string("code").equals("already_done");
  }

  /** Why an operator has paused the lock or the job. In a pause nobody does the work. */
  public Optional<String> paused() {
    return error.has("paused")
        ? Optional.of(error.object("paused").string("reason"))
        : Optional.empty();
  }

  /** For a job that is already done: the run that has done it. */
  public Optional<Job.Run> lastSuccess() {
    return Job.Run.in(error, "last_success");
  }

  /** For a scheduled job: when the period that was asked for began. */
  public Optional<Instant> period() {
    return error.instant("period");
  }

  /** For a scheduled job: when the period of the present holder began. */
  public Optional<Instant> holderPeriod() {
    return error.instant("holder_period");
  }
}
