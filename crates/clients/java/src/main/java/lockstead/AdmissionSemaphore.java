package lockstead;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.util.LinkedHashSet;
import java.util.Set;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.LongSupplier;

/**
 * A FIFO semaphore whose size can change.
 *
 * <p>The JDK's walks its whole queue whenever a waiter gives up. In a surge of virtual threads that
 * takes all the CPU, and starves the callers that have a place.
 */
final class AdmissionSemaphore {
  private final ReentrantLock lock = new ReentrantLock();
  private final Set<CountDownLatch> queue = new LinkedHashSet<>();

  /** Negative for a while after the size has shrunk. Never positive while callers are queued. */
  private int free;

  AdmissionSemaphore(int size) {
    free = size;
  }

  /**
   * Returns false if no place was free by then. That time is read only while queued, and may rise.
   */
  boolean take(LongSupplier giveUpAtMs) throws InterruptedException {
    CountDownLatch turn = new CountDownLatch(1);
    lock.lock();
    try {
      if (free > 0) {
        free--;
        return true;
      }
      queue.add(turn);
    } finally {
      lock.unlock();
    }
    boolean isTaken = false;
    try {
      do {
        isTaken = turn.await(giveUpAtMs.getAsLong() - Clock.nowMs(), MILLISECONDS);
      } while (!isTaken && Clock.nowMs() < giveUpAtMs.getAsLong());
      return isTaken;
    } finally {
      if (!isTaken) {
        leave(turn);
      }
    }
  }

  /** Takes a place if one is free, and returns whether it has. */
  boolean tryTake() {
    lock.lock();
    try {
      if (free <= 0) {
        return false;
      }
      free--;
      return true;
    } finally {
      lock.unlock();
    }
  }

  /** Gives places back, or changes their number. */
  void add(int count) {
    lock.lock();
    try {
      for (free += count; free > 0 && !queue.isEmpty(); free--) {
        CountDownLatch first = queue.iterator().next();
        queue.remove(first);
        first.countDown();
      }
    } finally {
      lock.unlock();
    }
  }

  boolean hasQueue() {
    lock.lock();
    try {
      return !queue.isEmpty();
    } finally {
      lock.unlock();
    }
  }

  private void leave(CountDownLatch turn) {
    lock.lock();
    try {
      if (!queue.remove(turn)) { // Its turn has come just now.
        add(1);
      }
    } finally {
      lock.unlock();
    }
  }
}
