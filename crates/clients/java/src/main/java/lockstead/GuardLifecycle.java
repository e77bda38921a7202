package lockstead;

import static java.lang.System.Logger.Level.WARNING;

import java.lang.invoke.MethodHandles;
import java.lang.ref.WeakReference;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import org.jspecify.annotations.Nullable;

/** The life of a client's locks, from the acquire to the shutdown after the last guard's end. */
final class GuardLifecycle {
  private static final int NAMES_SHOWN_MAX = 10;

  /** How often a closed client checks whether its last lock has ended. */
  private static final long LOOK_MS = 100;

  final RetryNodes cluster;
  final CleanupQueue cleanup;
  final Admission admission;
  final GuardKeep keep;

  private final Renewer renewer;
  private final AcquireCall.Context context;

  /** The locks that were held at the client's close. They stay here after they have ended. */
  private final Set<RegistryLease> heldAtClose = ConcurrentHashMap.newKeySet();

  /** How many guards have left the renewer, and are sending their last request. */
  private final AtomicInteger endsUnderWay = new AtomicInteger();

  static {
    // A class that is first needed while the heap is full stays unusable for good.
    for (Class<?> needed :
        List.of(RegistryCallerHolds.class, Log.class, LostReason.class, Text.class)) {
      try {
        MethodHandles.lookup().ensureInitialized(needed);
      } catch (IllegalAccessException e) {
        throw new LinkageError("the class is in this package", e);
      }
    }
  }

  GuardLifecycle(RetryNodes cluster) {
    this.cluster = cluster;
    admission = new Admission(cluster);
    cleanup = new CleanupQueue(cluster);
    renewer = new Renewer(cluster);
    keep = new GuardKeep(cluster);
    var cancel = new CleanupCancel(cluster, cleanup);
    context = new AcquireCall.Context(cluster, admission, cancel, renewer::leasesOf, Host.labels());
  }

  Grant acquire(Claim claim) throws InterruptedException {
    Claim.require(claim.options().keepMs() == 0, "keep needs a guard: use lock");
    Registry.Acquire pending = Registry.beginAcquire(claim);
    Grant grant = null;
    try {
      AcquireCall call = new AcquireCall(context, claim, pending);
      RegistryCallerHolds.noteBareAcquire();
      grant = new Grant(call.run().body());
      return grant;
    } finally {
      pending.entry.endAcquire(pending, grant, null);
    }
  }

  Guard lock(Claim asked, RegistryLease.Scope scope) throws InterruptedException {
    Claim claim = keep.check(asked);
    Registry.Acquire pending = Registry.beginAcquire(claim);
    Registry.Entry owner = pending.entry;
    RegistryLease lease = null;
    try {
      Reply granted = new AcquireCall(context, claim, pending).run();
      lease = new RegistryLease(claim, scope, new Grant(granted.body()), granted, cluster);
    } finally {
      owner.endAcquire(pending, lease == null ? null : lease.grant, lease);
    }
    Guard guard = new Guard(this, lease, owner);
    lease.guard = new WeakReference<>(guard);
    try {
      keepAlive(lease);
    } catch (RuntimeException | Error e) { // The lock is left to expire.
      lease.end();
      owner.end(lease, null);
      throw e;
    }
    return guard;
  }

  private void keepAlive(RegistryLease lease) {
    RegistryCallerHolds.add(lease);
    if (!lease.isHeld()) { // A release by the bare token may have come first.
      RegistryCallerHolds.remove(lease);
    }
    renewer.add(lease);
    cluster.checkOpen(); // A close may have missed this lease.
  }

  /** Stops the renewals. Returns false if that has happened before, or else needs a finishEnd. */
  boolean beginEnd(RegistryLease lease) {
    endsUnderWay.incrementAndGet();
    renewer.remove(lease);
    boolean isFirst = lease.end();
    if (!isFirst) {
      endsUnderWay.decrementAndGet();
    }
    return isFirst;
  }

  void finishEnd() {
    endsUnderWay.decrementAndGet();
  }

  void close() {
    cluster.close();
    List<RegistryLease> held = renewer.leases().stream().filter(RegistryLease::isHeld).toList();
    heldAtClose.addAll(held);
    for (RegistryLease lease : held) {
      if (!lease.outlastsClient()) {
        lease.lose(LostReason.EXPIRED, "its client was closed");
      } else if (!lease.isOfAdapter()) {
        lease.reportLoss(LostReason.EXPIRED, "its client was closed");
      }
    }
    warnOfLocksThatOutlast(held);
    if (isUsed()) {
      long giveUpAtMs = Clock.nowMs() + Threads.CLOSE_MS_MAX;
      held.forEach(lease -> lease.awaitCallbacks(giveUpAtMs));
    }
    shutDownWhenUnused();
    Log.flush();
  }

  /**
   * After the close, a loss that some work of this client was told of, or null. Any job may have
   * watched that lock instead of its own, from any thread, and may have stopped early.
   */
  @Nullable NotHolderException reportThatStopsWork() {
    return heldAtClose.stream()
        .filter(lease -> lease.stopsAtLoss && lease.isReportedLost())
        .findAny()
        .map(RegistryLease::reportedLoss)
        .orElse(null);
  }

  private static void warnOfLocksThatOutlast(List<RegistryLease> held) {
    List<String> names =
        held.stream()
            .filter(RegistryLease::outlastsClient)
            .limit(NAMES_SHOWN_MAX)
            .map(lease -> Text.quote(lease.grant.name()))
            .toList();
    if (!names.isEmpty()) {
      Log.later(
          WARNING,
          "the client is closed, but renews the locks of running tasks until their unlock, such as "
              + String.join(", ", names),
          null);
    }
  }

  /** Whether a lock still needs the threads and connections of the closed client. */
  private boolean isUsed() {
    // A guard is counted before it leaves the renewer, so this order misses none.
    return renewer.leases().stream().anyMatch(RegistryLease::isHeld) || endsUnderWay.get() > 0;
  }

  private void shutDownWhenUnused() {
    if (isUsed()) {
      cluster.threads.after(LOOK_MS, this::shutDownWhenUnused);
    } else {
      renewer.stop();
      cluster.shutDown();
    }
  }
}
