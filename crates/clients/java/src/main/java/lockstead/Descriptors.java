package lockstead;

import java.io.File;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * The file descriptors that the process has left, so that a busy client's acquires don't take the
 * last ones. Only Linux tells their number.
 */
final class Descriptors {
  private static final File OPEN = new File("/proc/self/fd");
  private static final Pattern LIMIT = Pattern.compile("Max open files +(\\d{1,18})");

  /** A count lists all open files. So it lasts for a while, and for longer if many are left. */
  private static final long COUNT_MS_MIN = 100;

  private static final long COUNT_MS_MAX = 10_000;
  private static final long PLENTY = 10_000;

  private final long limit;
  private long left = Long.MAX_VALUE;
  private long countAtMs;

  /** New connections that may not have their descriptors yet. */
  private int unsettled;

  Descriptors() {
    Matcher found = LIMIT.matcher(Host.read("/proc/self/limits"));
    limit = found.find() && OPEN.canRead() ? Long.parseLong(found.group(1)) : 0;
  }

  /** Whether the last count leaves none for a request that must leave {@code spared} free. */
  synchronized boolean areShortFor(int spared) {
    return left <= Math.min(spared, limit / 4);
  }

  /** Counts a new connection if {@code spared} stay free. {@link #noteSettled} must follow. */
  synchronized boolean take(int spared) {
    if (limit > 0 && spared > 0) {
      countIfDue();
      if (areShortFor(spared)) {
        return false;
      }
    }
    unsettled++;
    if (--left == PLENTY / 2) {
      countAtMs = 0;
    }
    return true;
  }

  private void countIfDue() {
    if (Clock.nowMs() >= countAtMs) {
      String[] open = OPEN.list(); // This needs a descriptor too.
      left = open == null ? 0 : limit - unsettled - open.length;
      countAtMs = Clock.nowMs() + (left > PLENTY ? COUNT_MS_MAX : COUNT_MS_MIN);
    }
  }

  /** A new connection was made, has failed or was given up. */
  synchronized void noteSettled() {
    unsettled--;
  }
}
