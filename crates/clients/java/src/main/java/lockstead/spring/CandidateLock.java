package lockstead.spring;

import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.Lock;
import lockstead.FencedLock;
import lockstead.RefusedException;
import lockstead.UnavailableException;
import org.jspecify.annotations.Nullable;

/**
 * The lock of one {@code LockRegistryLeaderInitiator}. That calls {@code tryLock} with a wait until
 * it leads. Then it re-enters and unlocks at each heartbeat, and steps down at an exception or an
 * interrupt.
 *
 * <ol>
 *   <li>A loss interrupts the leader's thread, but never after its last unlock has begun.
 *   <li>A thread has {@code presence} from the start of a try until that has failed, or its unlock
 *       has ended.
 * </ol>
 */
final class CandidateLock implements Lock {
  private static final System.Logger LOGGER = System.getLogger("lockstead");

  private final FencedLock lock;
  private final String name;
  private final Lock presence;
  private volatile boolean hasWarned;

  /** Only the thread that has the lock uses this field. */
  private @Nullable Leadership leadership;

  private static final class Leadership {
    private final Thread thread = Thread.currentThread();
    private int entries;

    synchronized void enter() {
      entries++;
    }

    /** Returns whether that was the last entry. */
    synchronized boolean leave() {
      return --entries == 0;
    }

    synchronized void interrupt() {
      if (entries > 0) {
        thread.interrupt();
      }
    }
  }

  CandidateLock(FencedLock lock, String name, Lock presence) {
    this.lock = lock;
    this.name = name;
    this.presence = presence;
  }

  @Override
  public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
    boolean hasEntered = false;
    presence.lockInterruptibly();
    try {
      hasEntered = lock.tryLock(time, unit);
      hasWarned = false;
    } catch (RefusedException | UnavailableException e) {
      // The initiator logs this only at the level DEBUG, and tries again after 50 ms.
      if (!hasWarned) {
        hasWarned = true;
        LOGGER.log(
            System.Logger.Level.WARNING,
            "this program can't become the leader of \""
                + name
                + "\", and keeps trying: "
                + e.getMessage());
      }
      throw e;
    } finally {
      if (!hasEntered) {
        presence.unlock();
      }
    }
    if (hasEntered) {
      enter();
    }
    return hasEntered;
  }

  private void enter() {
    if (leadership != null) {
      leadership.enter();
      return;
    }
    Leadership begun = new Leadership();
    begun.enter();
    leadership = begun;
    lock.onLost(loss -> begun.interrupt());
  }

  @Override
  public void unlock() {
    if (leadership != null && leadership.leave()) {
      leadership = null;
    }
    try {
      lock.unlock();
    } finally {
      presence.unlock();
    }
  }

  @Override
  public void lock() {
    throw unused();
  }

  @Override
  public void lockInterruptibly() {
    throw unused();
  }

  @Override
  public boolean tryLock() {
    throw unused();
  }

  @Override
  public Condition newCondition() {
    throw unused();
  }

  private static UnsupportedOperationException unused() {
    return new UnsupportedOperationException(
        "a candidate's lock has only tryLock with a wait, and unlock");
  }
}
