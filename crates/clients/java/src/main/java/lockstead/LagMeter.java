package lockstead;

import java.util.function.BooleanSupplier;

/**
 * The time in which the program was blocked, as by the garbage collector or a CPU quota. It shows
 * as a timer that is late.
 */
final class LagMeter {
  /** How often it checks that the program runs. A check may be late by as much without counting. */
  private static final long TICK_MS = 10;

  /**
   * A check that is this late is set again, since a full heap may have ended the timer's thread.
   */
  private static final long LOST_AFTER_MS = 1_000;

  private static final long RESTING = Long.MAX_VALUE;

  private final Cluster cluster;
  private final BooleanSupplier isNeeded;
  private long beforeMs;
  private long dueAtMs = RESTING;

  /** After {@link #start}, it measures for as long as it is needed. */
  LagMeter(Cluster cluster, BooleanSupplier isNeeded) {
    this.cluster = cluster;
    this.isNeeded = isNeeded;
  }

  /** The sum so far. A closed client has no timer any more. */
  synchronized long blockedMs() {
    long lateMs = dueAtMs == RESTING || cluster.isClosed() ? 0 : Clock.nowMs() - dueAtMs;
    return lateMs > TICK_MS ? beforeMs + lateMs : beforeMs;
  }

  void start() {
    if (setDue()) {
      var unused = cluster.threads.after(TICK_MS, this::check);
    }
  }

  private synchronized boolean setDue() {
    if (dueAtMs != RESTING && Clock.nowMs() < dueAtMs + LOST_AFTER_MS) {
      return false;
    }
    beforeMs = blockedMs();
    dueAtMs = Clock.nowMs() + TICK_MS;
    return true;
  }

  private void check() {
    synchronized (this) {
      beforeMs = blockedMs();
      dueAtMs = RESTING;
    }
    if (isNeeded.getAsBoolean()) {
      start();
    }
  }
}
