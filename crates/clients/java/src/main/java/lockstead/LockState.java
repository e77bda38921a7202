package lockstead;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;

/** The holders of a lock and its waiters, at one moment. */
public final class LockState {
  private final String name;
  private final Json json;

  LockState(String name, Json json) {
    this.name = name;
    this.json = json;
  }

  /** The lock. */
  public String name() {
    return name;
  }

  /** The oldest first, and at most 100. */
  public List<Hold> holders() {
    return json.list("holders", Json.class).stream().map(holder -> new Hold(name, holder)).toList();
  }

  /** How many holders there are, with those that {@link #holders} leaves out. */
  public long holderCount() {
    return json.number("holder_count");
  }

  /** How many permits all holders take together. */
  public long permitsTaken() {
    return json.number("permits_taken");
  }

  /** The first 100 of the queue. Only {@link LocksteadClient#get} has them. */
  public List<Waiter> waiters() {
    return json.list("waiters", Json.class).stream().map(Waiter::new).toList();
  }

  /** Says in one line who has the lock. */
  @Override
  public String toString() {
    List<Hold> holders = holders();
    if (holders.isEmpty()) {
      return Text.quote(name) + ": nobody holds the lock";
    }
    Hold oldest = holders.get(0);
    return holderCount() > 1
        ? Text.quote(name)
            + ": the lock has "
            + holderCount()
            + " holders; the oldest is "
            + oldest.who()
        : oldest.toString();
  }

  /** A request that waits for the lock. */
  public static final class Waiter {
    private final Json json;

    private Waiter(Json json) {
      this.json = json;
    }

    /** Its owner, if it has named one. */
    public Optional<String> owner() {
      return json.optional("owner");
    }

    /** Its labels, such as {@code host}, {@code pid} and {@code program}. */
    public Map<String, String> labels() {
      return json.object("metadata").strings();
    }

    /** How long it has waited. */
    public Duration waited() {
      return Duration.ofMillis(json.number("waiting_ms"));
    }
  }
}
