package lockstead;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.time.Duration;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.Lock;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/**
 * An exclusive lock of the cluster as a {@link Lock}. It is re-entrant per thread, and a re-entry
 * sends no request. All objects of one client with the same name are the same lock.
 *
 * <p>Each thread waits in the cluster's queue, so threads and programs are served in the order of
 * their arrival. Threads of one client exclude each other even after a loss, and see each other's
 * writes as with any {@code Lock}. The lock of a thread that ends without unlocking it expires.
 *
 * <p>Unlike a local lock, this one can be lost. Then {@link #fence}, a re-entry and the last {@link
 * #unlock} throw {@link NotHolderException}. The methods that take the lock throw {@link
 * UnavailableException} if no node responds in their time, and {@link RefusedException}.
 */
public final class FencedLock implements Lock {
  /** The longest sleep, so that a waiter soon sees a closed client or a thread that has ended. */
  private static final long LOOK_MS = 250;

  private final Engine engine;
  private final Map<String, Holding> holdings;
  private final String name;
  private final LockOptions options;

  /** A thread's hold. It is in the client's map from the first entry to the last unlock. */
  static final class Holding {
    private final Thread thread = Thread.currentThread();
    private final CountDownLatch ended = new CountDownLatch(1);
    private final Guard guard;
    private long count = 1;

    private Holding(Guard guard) {
      this.guard = guard;
    }
  }

  FencedLock(Engine engine, Map<String, Holding> holdings, String name, LockOptions options) {
    boolean isPlain = options.isExclusive() && options.also().isEmpty() && options.keepMs() == 0;
    Claim.require(
        isPlain && !options.has("owner") && !options.has("schedule") && options.waitMs() == 0,
        "a reentrantLock takes only the options ttl, delay and label");
    this.engine = engine;
    this.holdings = holdings;
    this.name = Objects.requireNonNull(name);
    this.options = options;
  }

  /**
   * Waits for as long as it takes, also through an outage. An interrupt only costs the place in the
   * queue.
   */
  @Override
  public void lock() {
    Threads.uninterruptibly(() -> enter(Clock.FOREVER_MS));
  }

  @Override
  public void lockInterruptibly() throws InterruptedException {
    enter(Clock.FOREVER_MS);
  }

  @Override
  public boolean tryLock() {
    return Threads.uninterruptibly(() -> enter(0));
  }

  @Override
  public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
    return enter(Math.max(0, Math.min(unit.toMillis(time), Clock.FOREVER_MS)));
  }

  /**
   * Undoes one entry. The last one releases the lock as {@link Guard#close} does.
   *
   * @throws NotHolderException from the last one, if the lock was lost; the thread has left it all
   *     the same
   * @throws IllegalMonitorStateException if this thread has not taken the lock
   */
  @Override
  public void unlock() {
    Holding holding = own();
    if (--holding.count == 0) {
      holdings.remove(name);
      holding.ended.countDown();
      holding.guard.close();
    }
  }

  /** Conditions are not supported. */
  @Override
  public Condition newCondition() {
    throw new UnsupportedOperationException("a lock of the cluster has no conditions");
  }

  /**
   * The fencing token of this thread's hold. A re-entry does not change it.
   *
   * @throws NotHolderException if the lock was lost
   * @throws IllegalMonitorStateException if this thread has not taken the lock
   */
  public long fence() {
    return checkHeld(own()).guard.fence();
  }

  /**
   * As {@link Guard#onLost}, for this thread's hold until its last unlock.
   *
   * @throws IllegalMonitorStateException if this thread has not taken the lock
   */
  public void onLost(Consumer<? super NotHolderException> callback) {
    own().guard.onLost(callback);
  }

  /**
   * Whether this thread has taken the lock, and has not lost it. After a loss it still has to
   * unlock.
   */
  public boolean isHeldByCurrentThread() {
    Holding holding = ownOrNull();
    return holding != null && holding.guard.isHeld();
  }

  @Override
  public String toString() {
    return "FencedLock[" + Text.quote(name) + "]";
  }

  private boolean enter(long waitMs) throws InterruptedException {
    if (Thread.interrupted()) {
      throw new InterruptedException();
    }
    Holding own = ownOrNull();
    if (own != null) {
      checkHeld(own).count++;
      return true;
    }
    long waitUntilMs = Clock.nowMs() + waitMs;
    while (true) {
      Duration wait = Duration.ofMillis(Math.max(waitUntilMs - Clock.nowMs(), 0));
      Guard guard;
      try {
        guard = engine.lock(Claim.of(name, options.waitUpTo(wait)));
      } catch (HeldException e) {
        return false;
      }
      guard.endWithThread();
      Holding other = holdings.putIfAbsent(name, new Holding(guard));
      if (other == null) {
        return true;
      }
      // That thread has lost the lock and not unlocked yet. Other programs need not wait for it.
      giveBack(guard);
      if (!awaitEnd(other, waitUntilMs)) {
        return false;
      }
    }
  }

  /** Returns whether the other thread has unlocked or ended in time. */
  private boolean awaitEnd(Holding other, long waitUntilMs) throws InterruptedException {
    while (other.thread.isAlive()) {
      engine.cluster.checkOpen();
      long leftMs = waitUntilMs - Clock.nowMs();
      if (other.ended.await(Math.min(leftMs, LOOK_MS), MILLISECONDS)) {
        return true;
      }
      if (leftMs <= LOOK_MS) {
        return false;
      }
    }
    holdings.remove(name, other);
    return true;
  }

  private static void giveBack(Guard unused) {
    try {
      unused.close();
    } catch (NotHolderException e) {
      Log.debug(unused + " was lost before its thread could use it");
    }
  }

  private static Holding checkHeld(Holding holding) {
    NotHolderException loss = holding.guard.loss();
    if (loss != null) {
      throw loss;
    }
    return holding;
  }

  private @Nullable Holding ownOrNull() {
    Holding holding = holdings.get(name);
    return holding != null && holding.thread.equals(Thread.currentThread()) ? holding : null;
  }

  private Holding own() {
    Holding holding = ownOrNull();
    if (holding == null) {
      throw new IllegalMonitorStateException(
          "this thread has not taken the lock " + Text.quote(name));
    }
    return holding;
  }
}
