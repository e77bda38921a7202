package lockstead;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/**
 * The process's leases by the thread that took them, for the header {@code lockstead-holds} of a
 * waiting acquire. From that, the leader tells who blocks whom.
 *
 * <p>It uses no thread-local, because any thread may end a lease, and because a thread of a pool
 * would keep the class loader of an application that was redeployed.
 */
final class RegistryCallerHolds {
  private static final int FENCES_MAX = 32;

  /** The fencing token of each {@code lockstead exec} around this process. */
  private static final List<Long> EXEC_FENCES =
      Arrays.stream(Host.environment("LOCKSTEAD_EXEC").split(" "))
          .filter(word -> word.matches("\\d+:[1-9]\\d{0,17}"))
          .map(word -> Long.valueOf(word.substring(word.indexOf(':') + 1)))
          .toList();

  private static final Map<Thread, Set<RegistryLease>> BOUND = new HashMap<>();

  /** These give only a guess, because their thread may have handed them on. */
  private static final Map<Thread, Set<RegistryLease>> GUARDS = new HashMap<>();

  /** It stays true, because the client doesn't see such a hold end. */
  private static volatile boolean hasAskedForBareToken;

  private RegistryCallerHolds() {}

  static void noteBareAcquire() {
    hasAskedForBareToken = true;
  }

  static synchronized void add(RegistryLease lease) {
    mapOf(lease).computeIfAbsent(lease.taker, any -> new LinkedHashSet<>()).add(lease);
  }

  /** It allocates nothing, because a lease may be lost while the heap is full. */
  static synchronized void remove(RegistryLease lease) {
    Set<RegistryLease> own = mapOf(lease).get(lease.taker);
    if (own != null && own.remove(lease) && own.isEmpty()) {
      mapOf(lease).remove(lease.taker);
    }
  }

  /** The value of the header. */
  static synchronized String ofThisThread() {
    Thread thread = Thread.currentThread();
    Set<Long> fences = new LinkedHashSet<>(EXEC_FENCES);
    addFences(BOUND.getOrDefault(thread, Set.of()), fences);
    int knownCount = fences.size();
    addFences(GUARDS.getOrDefault(thread, Set.of()), fences);
    List<String> items = new ArrayList<>();
    for (long fence : fences) {
      if (items.size() < FENCES_MAX) {
        items.add(fence + (items.size() < knownCount ? "" : "?"));
      }
    }
    boolean othersHaveGuards = GUARDS.size() > (GUARDS.containsKey(thread) ? 1 : 0);
    if (hasAskedForBareToken || othersHaveGuards || fences.size() > FENCES_MAX) {
      items.add("?");
    }
    return items.isEmpty() ? "none" : String.join(",", items);
  }

  static boolean hasFence(String header) {
    return Character.isDigit(header.charAt(0));
  }

  /** It stops once there are too many, since a thread may have thousands of guards. */
  private static void addFences(Set<RegistryLease> leases, Set<Long> fences) {
    for (RegistryLease lease : leases) {
      if (fences.size() > FENCES_MAX) {
        return;
      }
      fences.add(lease.grant.fence());
    }
  }

  private static Map<Thread, Set<RegistryLease>> mapOf(RegistryLease lease) {
    return lease.endsWithTaker ? BOUND : GUARDS;
  }
}
