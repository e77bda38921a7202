package lockstead;

import java.util.List;
import java.util.Locale;
import java.util.Optional;
import org.jspecify.annotations.Nullable;

/** An event of a {@link Watch}. */
public final class Event {
  private final Type type;
  private final String id;
  private final List<Hold> holds;
  private final Optional<String> why;

  /** The kind of an event. Later versions may add more. */
  public enum Type {
    /** All holds of the watched locks. It replaces all that you knew. */
    STATE,
    /** The lock was granted, or its owner has replaced its labels. */
    HELD,
    /** The hold lasts longer. */
    RENEWED,
    /** The work is done, and the hold only keeps the lock. */
    DONE,
    /** The hold has expired with a delay, or was broken. The lock is not free yet. */
    COOLDOWN,
    /** The hold is gone. */
    ENDED,
    /** No endpoint can be reached, so what you know may be out of date. */
    DISCONNECTED,
    /** A node responds again. What you have missed comes next. */
    RECONNECTED
  }

  private Event(Type type, String id, List<Json> holds, Optional<String> why) {
    this.type = type;
    this.id = id;
    this.holds = holds.stream().map(hold -> new Hold(hold.string("name"), hold)).toList();
    this.why = why;
  }

  /** Empty for a kind that this version doesn't know. */
  static Optional<Event> ofNode(String kind, String id, Json data) {
    return switch (kind) {
      case "state" ->
          Optional.of(new Event(Type.STATE, id, data.list("holds", Json.class), Optional.empty()));
      case "held", "renewed", "done", "cooldown", "ended" ->
          Optional.of(
              new Event(
                  Type.valueOf(kind.toUpperCase(Locale.ROOT)),
                  id,
                  List.of(data),
                  data.optional("why")));
      default -> Optional.empty();
    };
  }

  static Event ofOutage(Type type, String id, @Nullable String why) {
    return new Event(type, id, List.of(), Optional.ofNullable(why));
  }

  /** What has happened. */
  public Type type() {
    return type;
  }

  /** The position in the stream, for {@link WatchOptions#after}. */
  public String id() {
    return id;
  }

  /** All holds for {@code STATE}, the one that has changed for a change, and none for an outage. */
  public List<Hold> holds() {
    return holds;
  }

  /**
   * For {@code ENDED}: {@code released}, {@code expired}, {@code given_back}, {@code broken} or
   * {@code cooldown_over}, and more may come. For {@code DISCONNECTED}: a message for people.
   */
  public Optional<String> why() {
    return why;
  }

  @Override
  public String toString() {
    return type + " " + holds + why.map(text -> " " + Text.plain(text)).orElse("");
  }
}
