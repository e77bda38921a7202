package lockstead;

import java.time.Duration;
import java.util.concurrent.locks.ReentrantLock;

/**
 * A monotonic clock in milliseconds that also counts while the machine is suspended.
 *
 * <p>{@code System.nanoTime} stands still then, and the wall clock does not. When the two move
 * apart, Linux's uptime tells a suspend from a step of the wall clock. On other systems a step
 * forward counts too, which can lose a lock early, but never late.
 */
final class Clock {
  /** A hundred years. Sums of a few such times don't overflow. */
  static final long FOREVER_MS = 100 * 365 * 86_400_000L;

  private static final long STEP_MS_MIN = 10;
  private static final long START_NS = System.nanoTime();
  private static final ReentrantLock ADJUSTING = new ReentrantLock();
  private static final long START_UPTIME_MS = uptimeMs() - runningMs();

  private static volatile long wallLeadMs = System.currentTimeMillis() - runningMs();
  private static volatile long sleptMs;

  private Clock() {}

  /** The time since this class was loaded. */
  static long nowMs() {
    long runningMs = runningMs();
    if (Math.abs(System.currentTimeMillis() - runningMs - wallLeadMs) >= STEP_MS_MIN) {
      adjust();
    }
    return runningMs + sleptMs;
  }

  /** Rounds up, so that a short time does not become none. */
  static long toMs(String what, Duration length) {
    if (length.isNegative()) {
      throw new IllegalArgumentException(what + " is " + length + ", but it can't be negative");
    }
    return length.toSeconds() >= FOREVER_MS / 1_000
        ? FOREVER_MS
        : length.plusNanos(999_999).toMillis();
  }

  static long toPositiveMs(String what, Duration length) {
    if (length.isZero()) {
      throw new IllegalArgumentException(what + " can't be zero");
    }
    return toMs(what, length);
  }

  private static void adjust() {
    ADJUSTING.lock();
    try {
      long runningMs;
      long leadMs;
      do { // A pause between the two readings would look like a step.
        runningMs = runningMs();
        leadMs = System.currentTimeMillis() - runningMs;
      } while (runningMs() - runningMs > 1);
      long uptimeMs = uptimeMs();
      long totalMs =
          uptimeMs > 0 ? uptimeMs - START_UPTIME_MS - runningMs() : sleptMs + leadMs - wallLeadMs;
      if (totalMs - sleptMs >= STEP_MS_MIN) {
        sleptMs = totalMs;
      }
      wallLeadMs = leadMs;
    } finally {
      ADJUSTING.unlock();
    }
  }

  private static long runningMs() {
    return (System.nanoTime() - START_NS) / 1_000_000;
  }

  /** Linux's CLOCK_BOOTTIME, or 0. */
  private static long uptimeMs() {
    String text = Host.read("/proc/uptime");
    int end = text.indexOf(' ');
    return end < 0 ? 0 : (long) (Double.parseDouble(text.substring(0, end)) * 1_000);
  }
}
