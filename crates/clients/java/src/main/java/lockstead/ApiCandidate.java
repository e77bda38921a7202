package lockstead;

import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.locks.Lock;

/**
 * The additions to a {@link FencedLock} for one of Spring's {@code LockRegistryLeaderInitiator}s.
 * That calls {@code tryLock} with a wait until it leads. Then it re-enters and unlocks at each
 * heartbeat. At an exception or an interrupt, it unlocks and then calls {@code onRevoked}.
 *
 * <ol>
 *   <li>A loss interrupts the leader's thread. Its last unlock takes that interrupt back.
 *   <li>A thread has {@code presence} from the start of a try until that has failed, or its unlock
 *       has ended.
 * </ol>
 */
final class ApiCandidate {
  private final String name;
  private final Lock presence;
  private final Map<Thread, Leadership> leaderships = new ConcurrentHashMap<>();
  private volatile boolean hasWarned;

  private static final class Leadership {
    private final Thread thread = Thread.currentThread();
    private int entries = 1;
    private boolean hasInterrupted;

    synchronized void enter() {
      entries++;
    }

    /** Returns whether that was the last entry. */
    synchronized boolean leave() {
      if (--entries == 0 && hasInterrupted) {
        Thread.interrupted();
      }
      return entries == 0;
    }

    synchronized void interrupt() {
      if (entries > 0) {
        hasInterrupted = true;
        thread.interrupt();
      }
    }
  }

  ApiCandidate(String name, Lock presence) {
    this.name = name;
    this.presence = presence;
  }

  /** Whether this thread has entered, and not left. */
  boolean isLeader() {
    return leaderships.containsKey(Thread.currentThread());
  }

  boolean enter(FencedLock lock, Threads.Blocking<Boolean> entry) throws InterruptedException {
    boolean hasEntered = false;
    presence.lockInterruptibly();
    try {
      hasEntered = entry.run();
      hasWarned = false;
    } catch (RefusedException | UnavailableException e) {
      // The initiator logs this only at the level DEBUG, and tries again after 50 ms.
      if (!hasWarned) {
        hasWarned = true;
        Log.warn(
            "this program can't become the leader of "
                + Text.quote(name)
                + ", and keeps trying: "
                + e.getMessage());
      }
      throw e;
    } finally {
      if (!hasEntered) {
        presence.unlock();
      }
    }
    if (hasEntered) {
      lead(lock);
    }
    return hasEntered;
  }

  private void lead(FencedLock lock) {
    Leadership begun = new Leadership();
    Leadership earlier = leaderships.putIfAbsent(Thread.currentThread(), begun);
    if (earlier != null) {
      earlier.enter();
    } else {
      lock.onLost(loss -> begun.interrupt());
    }
  }

  void leave(Runnable unlock) {
    Leadership leadership = leaderships.get(Thread.currentThread());
    if (leadership == null) { // The thread has entered through another object, or not at all.
      unlock.run();
      return;
    }
    if (leadership.leave()) {
      leaderships.remove(Thread.currentThread());
    }
    try {
      unlock.run();
    } finally {
      presence.unlock();
    }
  }
}
