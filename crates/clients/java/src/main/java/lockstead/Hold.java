package lockstead;

import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalInt;

/** One holder's hold of a lock, as others see it. */
public final class Hold {
  private final String name;
  private final Json json;

  Hold(String name, Json json) {
    this.name = name;
    this.json = json;
  }

  /** The lock. */
  public String name() {
    return name;
  }

  /** All locks that were taken together, sorted. */
  public List<String> names() {
    return json.list("names", String.class);
  }

  /** The fencing token of the grant. */
  public long fence() {
    return json.number("fence");
  }

  /** The owner, if the holder has named one. */
  public Optional<String> owner() {
    return json.optional("owner");
  }

  /** The holder's labels, such as {@code host}, {@code pid} and {@code program}. */
  public Map<String, String> labels() {
    return json.object("metadata").strings();
  }

  /** When the lock was granted, by the cluster's wall clocks. */
  public Instant acquiredAt() {
    return json.instant("acquired_at").orElse(Instant.EPOCH);
  }

  /** The time that was left when the node wrote this. */
  public Duration expiresIn() {
    return Duration.ofMillis(json.number("expires_in_ms"));
  }

  /** How many permits it takes. */
  public int permits() {
    return (int) json.number("permits");
  }

  /**
   * The most permits that may be taken beside it, with its own: 1 if it is exclusive, none if it is
   * shared.
   */
  public OptionalInt limit() {
    return json.has("limit") ? OptionalInt.of((int) json.number("limit")) : OptionalInt.empty();
  }

  /** Whether the work is done, and the hold only keeps the lock. */
  public boolean isDone() {
    return json.flag("done");
  }

  /** Whether the holder has lost the lock, which stays taken for {@link #expiresIn}. */
  public boolean isInCooldown() {
    return json.has("cooldown");
  }

  String who() {
    Json labels = json.object("metadata");
    return Text.plain(
        labels.optional("program").or(() -> owner().map(Text::quote)).orElse("an unnamed client")
            + labels.optional("host").map(host -> " on " + host).orElse("")
            + labels.optional("pid").map(pid -> " (pid " + pid + ")").orElse(""));
  }

  /** Says in one line who has the lock, and since when or until when. */
  @Override
  public String toString() {
    if (isInCooldown() || isDone()) {
      String what = isInCooldown() ? ": the lock was lost by " : ": the work was done by ";
      return Text.quote(name) + what + who() + "; free in " + Text.length(expiresIn().toMillis());
    }
    return Text.quote(name) + ": the lock is held by " + who() + " since " + acquiredAt();
  }
}
