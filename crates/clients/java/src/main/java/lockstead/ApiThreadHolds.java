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
 *   <li>At most one hold of a lock keeps other threads out. It does so even after a loss, until its
 *       thread has unlocked or ended, or has known of the loss for two seconds.
 *   <li>A hold stays its thread's until the last unlock, so that an unlock never meets that of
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

  private final Map<String, ThreadHold> excluding = new ConcurrentHashMap<>();

  /** Each thread's latest hold of each lock. */
  private final Map<Map.Entry<Thread, String>, ThreadHold> latest = new ConcurrentHashMap<>();

  private volatile long forgetAtMs;

  /** A thread's hold, from its first entry to its last unlock. */
  static final class ThreadHold {
    final Guard guard;
    long entries = 1;

    private final Thread thread = Thread.currentThread();
    private final String name;

    /** A lost one that the thread had not unlocked when it locked afresh. */
    private final @Nullable ThreadHold outer;

    private final CountDownLatch ended = new CountDownLatch(1);
    private volatile long excludesUntilMs = Long.MAX_VALUE;

    private ThreadHold(String name, Guard guard, @Nullable ThreadHold outer) {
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

  @Nullable ThreadHold ofThisThread(String name) {
    return latest.get(keyOf(name));
  }

  /**
   * Gives this thread the lock. Returns false if a thread that has lost it still keeps others out.
   */
  boolean begin(String name, Guard guard) {
    ThreadHold hold = new ThreadHold(name, guard, ofThisThread(name));
    for (ThreadHold other; (other = excluding.putIfAbsent(name, hold)) != null; ) {
      if (other.excludesThisThread()) {
        return false;
      }
      excluding.remove(name, other);
      forgetEndedThreads();
    }
    latest.put(keyOf(name), hold);
    return true;
  }

  /** Takes in that its thread was told of the loss. */
  void noteKnownLost(ThreadHold hold) {
    if (!hold.isKnownLost()) {
      hold.excludesUntilMs = Clock.nowMs() + STOP_MS;
      forgetEndedThreads();
    }
  }

  /**
   * It looks at all holds, and an outage may cost thousands at once. So it runs only now and then.
   */
  private void forgetEndedThreads() {
    if (Clock.nowMs() >= forgetAtMs) {
      forgetAtMs = Clock.nowMs() + STOP_MS;
      latest.values().removeIf(hold -> !hold.thread.isAlive());
      excluding.values().removeIf(hold -> !hold.thread.isAlive());
    }
  }

  void end(ThreadHold hold) {
    latest.compute(keyOf(hold.name), (key, ended) -> hold.outer);
    excluding.remove(hold.name, hold);
    hold.ended.countDown();
  }

  /**
   * Waits until the thread that has lost the lock lets others in. Returns whether it has in time.
   */
  boolean awaitEnd(String name, long waitUntilMs, RetryNodes cluster) throws InterruptedException {
    ThreadHold other = excluding.get(name);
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
