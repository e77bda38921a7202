package lockstead;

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
 *   <li>An acquire waits for a release in flight, which would end the hold that it renews.
 * </ol>
 */
final class Owners {
  private static final ReentrantLock LOCK = new ReentrantLock();
  private static final Condition RELEASED = LOCK.newCondition();
  private static final Map<Claim.Terms, Entry> ENTRIES = new HashMap<>();

  /** Bare tokens whose release is in flight. */
  private static final List<String> REVOKING = new ArrayList<>();

  private Owners() {}

  /**
   * Counts an acquire as in flight until {@link Entry#endAcquire}. A claim without an owner shares
   * its entry with nobody.
   */
  static Entry beginAcquire(Claim claim) throws InterruptedException {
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
      entry.acquires++;
      return entry;
    } finally {
      LOCK.unlock();
    }
  }

  /**
   * Runs the release of a bare token. Its guards are lost first, and so are those that get it
   * meanwhile.
   */
  static void revoke(String token, Runnable release) {
    locked(() -> REVOKING.add(token));
    try {
      loseGuardsOf(token);
      release.run();
    } finally {
      loseGuardsOf(token);
      locked(() -> REVOKING.remove(token));
    }
  }

  private static void loseGuardsOf(String token) {
    List<Lease> lost = new ArrayList<>();
    for (Entry entry : locked(() -> List.copyOf(ENTRIES.values()))) {
      locked(() -> entry.acquires > 0 && entry.revoked.add(token));
      lost.addAll(locked(() -> entry.leasesWith(token)));
    }
    lost.forEach(Owners::loseRevoked);
  }

  private static void loseRevoked(Lease lease) {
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

  /** The guards, acquires and releases of one owner with one set of terms. */
  static final class Entry {
    private final Claim.Terms terms;
    private final List<Lease> leases = new ArrayList<>();
    private final Set<String> kept = new HashSet<>();
    private final Set<String> revoked = new HashSet<>();

    /** Releases that wait for the acquires in flight, by token. */
    private final Map<String, Runnable> putOff = new HashMap<>();

    private int acquires;
    private int releases;

    private Entry(Claim.Terms terms) {
      this.terms = terms;
    }

    boolean isHeld() {
      return locked(() -> List.copyOf(leases)).stream().anyMatch(Lease::isHeld);
    }

    /** Whether the release of this bare token has overlapped with the acquires in flight. */
    boolean isRevoked(String token) {
      return locked(() -> revoked.contains(token) || REVOKING.contains(token));
    }

    /** {@code grant} is null if the acquire has failed, and {@code lease} also for a bare token. */
    void endAcquire(@Nullable Grant grant, @Nullable Lease lease) {
      List<Runnable> due = new ArrayList<>();
      boolean isRevoked;
      LOCK.lock();
      try {
        isRevoked = grant != null && isRevoked(grant.token());
        if (grant != null) {
          putOff.remove(grant.token());
        }
        if (lease != null) {
          leases.add(lease);
        }
        if (--acquires == 0) {
          due.addAll(putOff.values());
          releases += due.size();
          putOff.clear();
          revoked.clear();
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
    void noteKept(Lease lease) {
      locked(() -> kept.add(lease.grant.token()));
    }

    /** Ends a guard. Its release runs now, later or never, by the rules above. */
    void end(Lease lease, @Nullable Runnable release) {
      String token = lease.grant.token();
      LOCK.lock();
      try {
        leases.remove(lease);
        if (release == null
            || kept.contains(token)
            || leasesWith(token).stream().anyMatch(Lease::hasTimeLeft)) {
          return;
        }
        if (acquires > 0) {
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

    private List<Lease> leasesWith(String token) {
      return leases.stream().filter(lease -> lease.grant.token().equals(token)).toList();
    }

    private void removeIfUnused() {
      if (leases.isEmpty() && acquires == 0 && releases == 0) {
        ENTRIES.remove(terms, this);
      }
    }
  }
}
