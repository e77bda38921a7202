package lockstead;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/**
 * The process's guards that share a token because they have the same owner and terms.
 *
 * <ol>
 *   <li>A token is released only with its last guard. An acquire in flight counts as a guard,
 *       because it may have been answered with that token.
 *   <li>An acquire waits for a guard's release in flight, which would end the hold that it renews.
 *   <li>The terms of a bare token are unknown, so no acquire waits for its release beforehand. One
 *       that is granted the token meanwhile waits for the release then, and asks again.
 * </ol>
 */
final class Registry {
  private static final ReentrantLock LOCK = new ReentrantLock();
  private static final Condition RELEASED = LOCK.newCondition();
  private static final Map<Claim.Terms, Entry> ENTRIES = new HashMap<>();

  /** Bare tokens whose release is in flight. */
  private static final List<String> REVOKING = new ArrayList<>();

  private Registry() {}

  /**
   * Counts an acquire as in flight until {@link Entry#endAcquire}. A claim without an owner shares
   * its entry with nobody.
   */
  static Acquire beginAcquire(Claim claim) throws InterruptedException {
    Claim.Terms terms = claim.terms();
    LOCK.lock();
    try {
      Entry entry = ENTRIES.get(terms);
      for (; entry != null && entry.releases > 0; entry = ENTRIES.get(terms)) {
        RELEASED.await();
      }
      if (entry == null) {
        entry = new Entry(terms);
      }
      if (!terms.owner().isEmpty()) {
        ENTRIES.put(terms, entry);
      }
      Acquire pending = new Acquire(entry);
      entry.acquires.add(pending);
      return pending;
    } finally {
      LOCK.unlock();
    }
  }

  /** Runs the release of a bare token. Its guards are lost first. */
  static void revoke(String token, Runnable release) {
    locked(() -> REVOKING.add(token));
    try {
      for (Entry entry : locked(() -> List.copyOf(ENTRIES.values()))) {
        locked(() -> entry.leasesWith(token)).forEach(Registry::loseRevoked);
      }
      release.run();
    } finally {
      LOCK.lock();
      try {
        REVOKING.remove(token);
        for (Entry entry : ENTRIES.values()) {
          entry.acquires.forEach(pending -> pending.revoked.add(token));
        }
        RELEASED.signalAll();
      } finally {
        LOCK.unlock();
      }
    }
  }

  private static void loseRevoked(RegistryLease lease) {
    lease.lose(LostReason.NOT_HOLDER, "this program has released its token");
  }

  private static <T> T locked(Supplier<T> step) {
    LOCK.lock();
    try {
      return step.get();
    } finally {
      LOCK.unlock();
    }
  }

  /** One acquire in flight. */
  static final class Acquire {
    final Entry entry;

    /** Bare tokens whose release has ended since this acquire began to ask. */
    private final Set<String> revoked = new HashSet<>();

    private Acquire(Entry entry) {
      this.entry = entry;
    }

    /** Whether a release of this bare token has overlapped with the acquire, answered or not. */
    boolean isRevoked(String token) {
      return locked(() -> revoked.contains(token) || REVOKING.contains(token));
    }

    /** Waits until no release of the token is in flight, so that the acquire can ask again. */
    void awaitRelease(String token, long deadlineMs) throws InterruptedException {
      LOCK.lock();
      try {
        while (REVOKING.contains(token) && Clock.nowMs() < deadlineMs) {
          var _ = RELEASED.await(deadlineMs - Clock.nowMs(), MILLISECONDS);
        }
        if (Clock.nowMs() >= deadlineMs) {
          throw new UnavailableException("a release of the lock has used up the time: try again");
        }
        revoked.clear();
      } finally {
        LOCK.unlock();
      }
    }
  }

  /** The guards, acquires and releases of one owner with one set of terms. */
  static final class Entry {
    private final Claim.Terms terms;
    private final List<RegistryLease> leases = new ArrayList<>();
    private final List<Acquire> acquires = new ArrayList<>();
    private final Set<String> kept = new HashSet<>();

    /** Releases that wait for the acquires in flight, by token. */
    private final Map<String, Runnable> putOff = new HashMap<>();

    private int releases;

    private Entry(Claim.Terms terms) {
      this.terms = terms;
    }

    boolean isHeld() {
      return locked(() -> List.copyOf(leases)).stream().anyMatch(RegistryLease::isHeld);
    }

    /** {@code grant} is null if the acquire has failed, and {@code lease} also for a bare token. */
    void endAcquire(Acquire pending, @Nullable Grant grant, @Nullable RegistryLease lease) {
      List<Runnable> due = new ArrayList<>();
      boolean isRevoked;
      LOCK.lock();
      try {
        isRevoked = grant != null && pending.isRevoked(grant.token());
        if (grant != null) {
          putOff.remove(grant.token());
        }
        if (lease != null) {
          leases.add(lease);
        }
        acquires.remove(pending);
        if (acquires.isEmpty()) {
          due.addAll(putOff.values());
          releases += due.size();
          putOff.clear();
        }
        removeIfUnused();
      } finally {
        LOCK.unlock();
      }
      if (isRevoked && lease != null) {
        loseRevoked(lease);
      }
      for (Runnable release : due) {
        try {
          runRelease(release);
        } catch (LocksteadException | IllegalStateException e) {
          Log.warn("the release for a guard that has ended earlier has failed: " + e.getMessage());
        }
      }
    }

    /** The other guards with this token will not release it. */
    void noteKept(RegistryLease lease) {
      locked(() -> kept.add(lease.grant.token()));
    }

    /** Ends a guard. Its release runs now, later or never, by the rules above. */
    void end(RegistryLease lease, @Nullable Runnable release) {
      String token = lease.grant.token();
      LOCK.lock();
      try {
        leases.remove(lease);
        if (release == null
            || kept.contains(token)
            || leasesWith(token).stream().anyMatch(RegistryLease::hasTimeLeft)) {
          return;
        }
        if (!acquires.isEmpty()) {
          putOff.put(token, release);
          return;
        }
        releases++;
      } finally {
        removeIfUnused();
        LOCK.unlock();
      }
      runRelease(release);
    }

    private void runRelease(Runnable release) {
      try {
        release.run();
      } finally {
        LOCK.lock();
        try {
          releases--;
          removeIfUnused();
          RELEASED.signalAll();
        } finally {
          LOCK.unlock();
        }
      }
    }

    private List<RegistryLease> leasesWith(String token) {
      return leases.stream().filter(lease -> lease.grant.token().equals(token)).toList();
    }

    private void removeIfUnused() {
      if (leases.isEmpty() && acquires.isEmpty() && releases == 0) {
        ENTRIES.remove(terms, this);
      }
    }
  }
}
