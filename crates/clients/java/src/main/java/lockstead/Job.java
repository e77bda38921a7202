package lockstead;

import java.time.Instant;
import java.util.Optional;

/** The record of a scheduled job. */
public final class Job {
  private final Json json;

  Job(Json json) {
    this.json = json;
  }

  /** The cron expression of its last start or declaration. */
  public String schedule() {
    return json.string("schedule");
  }

  /** The IANA name of that expression's time zone. */
  public String zone() {
    return json.string("zone");
  }

  /** Whether its last start still holds the lock. */
  public boolean isRunning() {
    return json.flag("running");
  }

  /** Whether a period has not succeeded in time. */
  public boolean isOverdue() {
    return json.flag("overdue");
  }

  /** When the next period begins. */
  public Optional<Instant> nextPeriod() {
    return json.instant("next_period");
  }

  /** The last run that has succeeded. */
  public Optional<Run> lastSuccess() {
    return Run.in(json, "last_success");
  }

  /** The last run that has failed, has expired or was broken. */
  public Optional<Run> lastFailure() {
    return Run.in(json, "last_failure");
  }

  /** One run of a job. */
  public static final class Run {
    private final Json json;

    private Run(Json json) {
      this.json = json;
    }

    static Optional<Run> in(Json parent, String field) {
      return parent.has(field) ? Optional.of(new Run(parent.object(field))) : Optional.empty();
    }

    /** The fencing token of its grant. */
    public long fence() {
      return json.number("fence");
    }

    /** When its period began. */
    public Instant period() {
      return json.instant("period").orElse(Instant.EPOCH);
    }

    /** When it got the lock. */
    public Instant startedAt() {
      return json.instant("started_at").orElse(Instant.EPOCH);
    }

    /** Its label {@code host}. */
    public Optional<String> host() {
      return json.optional("host");
    }
  }
}
