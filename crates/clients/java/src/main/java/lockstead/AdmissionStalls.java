package lockstead;

import java.util.function.BooleanSupplier;

/**
 * The time in which the program was blocked, as by the garbage collector or a CPU quota. It shows
 * as a timer that is late.
 */
final class AdmissionStalls {
  /** How often it checks that the program runs. A check may be late by as much without counting. */
  private static final long TICK_MS = 10;

  /**
   * A check that is this late is set again, since a full heap may have ended the timer's thread.
   */
  private static final long LOST_AFTER_MS = 1_000;

  private static final long RESTING = Long.MAX_VALUE;

  private final RetryNodes cluster;
  private final BooleanSupplier isNeeded;
  private long beforeMs;
  private long dueAtMs = RESTING;

  /** There was trouble since the last response. */
  private boolean isInOutage;

  private long beforeOutageMs;
  private long longestStallMs;

  /** After {@link #start}, it measures for as long as it is needed. */
  AdmissionStalls(RetryNodes cluster, BooleanSupplier isNeeded) {
    this.cluster = cluster;
    this.isNeeded = isNeeded;
  }

  /** The sum so far. */
  synchronized long blockedMs() {
    return beforeMs + stallMs();
  }

  /**
   * The blocked time that a queued caller gets back. An outage would fail the caller anyway, so it
   * excuses only its longest stall. A node may have responded during that one.
   */
  synchronized long excusedMsSince(long blockedAtArrivalMs) {
    long excusedMs = blockedMs();
    if (isInOutage) {
      excusedMs = Math.min(excusedMs, beforeOutageMs + Math.max(longestStallMs, stallMs()));
    }
    return Math.max(excusedMs - blockedAtArrivalMs, 0);
  }

  /** Begins an outage, which lasts until the next response. */
  synchronized void noteTrouble() {
    if (!isInOutage) {
      isInOutage = true;
      beforeOutageMs = blockedMs();
      longestStallMs = 0;
    }
  }

  synchronized void noteResponse() {
    isInOutage = false;
  }

  void start() {
    if (setDue()) {
      var _ = cluster.threads.after(TICK_MS, this::check);
    }
  }

  /** A closed client has no timer any more. */
  private synchronized long stallMs() {
    long lateMs = dueAtMs == RESTING || cluster.isClosed() ? 0 : Clock.nowMs() - dueAtMs;
    return lateMs > TICK_MS ? lateMs : 0;
  }

  private synchronized void endStall() {
    longestStallMs = Math.max(longestStallMs, stallMs());
    beforeMs = blockedMs();
    dueAtMs = RESTING;
  }

  private synchronized boolean setDue() {
    if (dueAtMs != RESTING && Clock.nowMs() < dueAtMs + LOST_AFTER_MS) {
      return false;
    }
    endStall();
    dueAtMs = Clock.nowMs() + TICK_MS;
    return true;
  }

  private void check() {
    endStall();
    if (isNeeded.getAsBoolean()) {
      start();
    }
  }
}
