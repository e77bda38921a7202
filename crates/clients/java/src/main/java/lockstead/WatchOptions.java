package lockstead;

import java.util.Objects;

/** The options of a watch. They are immutable: each method returns a changed copy. */
public final class WatchOptions {
  private static final WatchOptions DEFAULTS = new WatchOptions(false, false, "");

  final boolean hasRenewals;
  final boolean hasOutages;
  final String afterId;

  private WatchOptions(boolean hasRenewals, boolean hasOutages, String afterId) {
    this.hasRenewals = hasRenewals;
    this.hasOutages = hasOutages;
    this.afterId = afterId;
  }

  /** The state, and then all changes but renewals. */
  public static WatchOptions defaults() {
    return DEFAULTS;
  }

  /** Adds the events {@code RENEWED}. */
  public WatchOptions renewals() {
    return new WatchOptions(true, hasOutages, afterId);
  }

  /** Adds the events {@code DISCONNECTED} and {@code RECONNECTED}. */
  public WatchOptions outages() {
    return new WatchOptions(hasRenewals, true, afterId);
  }

  /** Resumes after the event with this {@link Event#id}. */
  public WatchOptions after(String id) {
    return new WatchOptions(hasRenewals, hasOutages, Objects.requireNonNull(id));
  }
}
