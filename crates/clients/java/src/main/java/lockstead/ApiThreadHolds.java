package lockstead;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import org.jspecify.annotations.Nullable;

/**
 * The threads of one client that have taken a {@link FencedLock}.
 *
 * <ol>
 *   <li>At most one holding of a lock keeps other threads out. It does so even after a loss, until
 *       its thread has unlocked or ended, or has known of the loss for two seconds.
 *   <li>A holding stays its thread's until the last unlock, so that an unlock never meets that of
 *       another thread.
 * </ol>
 */
final class ApiThreadHolds {
  /**
   * The time that a thread gets to stop its work. It may never unlock a lock that it doesn't hold.
   */
  private static final long STOP_MS = 2_000;

  /** The longest sleep, so that a waiter soon sees a closed client or a thread that has ended. */
  private static final long LOOK_MS = 250;

  private final Map<String, Holding> excluding = new ConcurrentHashMap<>();

  /** Each thread's latest holding of each lock. */
  private final Map<Map.Entry<Thread, String>, Holding> latest = new ConcurrentHashMap<>();

  private volatile long forgetAtMs;

  /** A thread's hold, from its first entry to its last unlock. */
  static final class Holding {
    final Guard guard;
    long entries = 1;

    private final Thread thread = Thread.currentThread();
    private final String name;

    /** A lost one that the thread had not unlocked when it locked afresh. */
    private final @Nullable Holding outer;

    private final CountDownLatch ended = new CountDownLatch(1);
    private volatile long excludesUntilMs = Long.MAX_VALUE;

    private Holding(String name, Guard guard, @Nullable Holding outer) {
      this.name = name;
      this.guard = guard;
      this.outer = outer;
    }

    /** Whether its thread was told that it no longer holds the lock. */
    boolean isKnownLost() {
      return excludesUntilMs != Long.MAX_VALUE;
    }

    private boolean excludesThisThread() {
      return thread.isAlive()
          && !thread.equals(Thread.currentThread())
          && Clock.nowMs() < excludesUntilMs;
    }
  }

  private static Map.Entry<Thread, String> keyOf(String name) {
    return Map.entry(Thread.currentThread(), name);
  }

  @Nullable Holding ofThisThread(String name) {
    return latest.get(keyOf(name));
  }

  /**
   * Gives this thread the lock. Returns false if a thread that has lost it still keeps others out.
   */
  boolean begin(String name, Guard guard) {
    Holding holding = new Holding(name, guard, ofThisThread(name));
    for (Holding other; (other = excluding.putIfAbsent(name, holding)) != null; ) {
      if (other.excludesThisThread()) {
        return false;
      }
      excluding.remove(name, other);
      forgetEndedThreads();
    }
    latest.put(keyOf(name), holding);
    return true;
  }

  /** Takes in that its thread was told of the loss. */
  void noteKnownLost(Holding holding) {
    if (!holding.isKnownLost()) {
      holding.excludesUntilMs = Clock.nowMs() + STOP_MS;
      forgetEndedThreads();
    }
  }

  /**
   * It looks at all holdings, and an outage may cost thousands at once. So it runs only now and
   * then.
   */
  private void forgetEndedThreads() {
    if (Clock.nowMs() >= forgetAtMs) {
      forgetAtMs = Clock.nowMs() + STOP_MS;
      latest.values().removeIf(holding -> !holding.thread.isAlive());
      excluding.values().removeIf(holding -> !holding.thread.isAlive());
    }
  }

  void end(Holding holding) {
    latest.compute(keyOf(holding.name), (key, ended) -> holding.outer);
    excluding.remove(holding.name, holding);
    holding.ended.countDown();
  }

  /**
   * Waits until the thread that has lost the lock lets others in. Returns whether it has in time.
   */
  boolean awaitEnd(String name, long waitUntilMs, RetryNodes cluster) throws InterruptedException {
    Holding other = excluding.get(name);
    while (other != null && other.excludesThisThread()) {
      cluster.checkOpen();
      long nowMs = Clock.nowMs();
      long sleepMs = Math.min(Math.min(waitUntilMs, other.excludesUntilMs) - nowMs, LOOK_MS);
      if (other.ended.await(sleepMs, MILLISECONDS)) {
        return true;
      }
      if (nowMs >= waitUntilMs) {
        return false;
      }
    }
    return true;
  }
}
