package lockstead;

import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.jspecify.annotations.Nullable;

/**
 * The bound on the callers with the same request that wait at the nodes, where each needs a
 * connection. Further callers queue here, in order.
 */
final class AdmissionWaiters {
  private static final int AT_NODES_MAX = 128;
  private static final int EXTRAS_MAX = 128;
  private static final long BORROW_MS_MAX = 1_000;

  private final Map<List<?>, Group> groups = new ConcurrentHashMap<>();
  private long borrowedUntilMs;

  /**
   * The callers that have skipped the queue of a full group: one for each list of holds. In the
   * queue they would hide a deadlock from the leader.
   */
  private final Set<List<?>> extras = new HashSet<>();

  private record Group(AdmissionSemaphore turns, int callers) {
    /** Null once the last caller has left. */
    @Nullable Group plus(int more) {
      return callers + more == 0 ? null : new Group(turns, callers + more);
    }
  }

  /**
   * Whether a waiter that gets no file descriptor may ask briefly on an ordinary connection. Its
   * lock could otherwise lie free for ever. One waiter does so at a time, or one per second while
   * no response comes.
   */
  synchronized boolean mayBorrow() {
    if (Clock.nowMs() < borrowedUntilMs) {
      return false;
    }
    borrowedUntilMs = Clock.nowMs() + BORROW_MS_MAX;
    return true;
  }

  synchronized void endBorrowing() {
    borrowedUntilMs = 0;
  }

  /**
   * Whether the group of this claim is full, but its callers can't fill the lock. Only a node can
   * then say that the lock is full.
   */
  boolean mayHaveRoom(Claim claim) {
    Group group = claim.isFilledBy(AT_NODES_MAX) ? null : groups.get(keyOf(claim));
    return group != null && group.callers() >= AT_NODES_MAX;
  }

  /**
   * Runs an acquire at its turn, or else at the end of its wait: only a node can say that the lock
   * is held.
   */
  Reply run(Claim claim, String holds, long waitUntilMs, Threads.Blocking<Reply> acquire)
      throws InterruptedException {
    List<?> key = keyOf(claim);
    Group group =
        groups.compute(
            key,
            (any, old) ->
                old == null ? new Group(new AdmissionSemaphore(AT_NODES_MAX), 1) : old.plus(1));
    AdmissionSemaphore turns = Objects.requireNonNull(group).turns();
    boolean hasTurn = false;
    boolean isExtra = false;
    try {
      hasTurn = turns.tryTake();
      isExtra = !hasTurn && RegistryCallerHolds.hasFence(holds) && addExtra(key, holds);
      if (!hasTurn && !isExtra) {
        hasTurn = turns.take(() -> waitUntilMs);
      }
      return acquire.run();
    } finally {
      if (hasTurn) {
        turns.add(1);
      } else if (isExtra) {
        removeExtra(key, holds);
      }
      groups.computeIfPresent(key, (any, old) -> old.plus(-1));
    }
  }

  /** It has the owner, so a nested acquire never queues behind callers that wait for its lock. */
  private static List<?> keyOf(Claim claim) {
    LockOptions options = claim.options();
    return List.of(
        claim.terms(),
        claim.isPool(),
        options.keepMs() > 0,
        options.fields().getOrDefault("schedule", ""));
  }

  private synchronized boolean addExtra(List<?> key, String holds) {
    return extras.size() < EXTRAS_MAX && extras.add(List.of(key, holds));
  }

  private synchronized void removeExtra(List<?> key, String holds) {
    extras.remove(List.of(key, holds));
  }
}
