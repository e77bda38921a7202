package lockstead;

import static java.lang.System.Logger.Level.WARNING;

import java.lang.ref.WeakReference;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/**
 * The state of one guard's lock: until when it can be counted on, and whether it was lost.
 *
 * <ol>
 *   <li>A loss is final, whatever a late renewal says.
 *   <li>The deadline is checked against the clock at each look, so no answer depends on a thread
 *       being on time.
 *   <li>Every loss is reported. But a lease that was only reported lost, to stop its work, is still
 *       held, renewed and released.
 * </ol>
 */
final class RegistryLease {
  final Claim claim;
  final Grant grant;
  final long grantedAtMs = Clock.nowMs();
  final long ttlMs;
  final Thread taker = Thread.currentThread();

  // Only the renewer's thread uses these, once it has the lease.
  long renewAtMs;
  boolean isRenewing;
  boolean sendsTtl = true;
  @Nullable WeakReference<?> guard;

  /** Only its taker can release it. */
  final boolean endsWithTaker;

  /** Why the last renewal has failed, for the message of a loss. */
  volatile String trouble = "";

  /** The work has seen a loss, or listens for one. So a reported loss may have cut it short. */
  volatile boolean stopsAtLoss;

  private final RetryNodes cluster;
  private final boolean isOfElection;
  private final ReentrantLock lock = new ReentrantLock();
  private final List<Callback> callbacks = new ArrayList<>();
  private volatile long deadlineMs;
  private volatile @Nullable Loss loss;
  private volatile @Nullable Loss reported;
  private volatile boolean isEnded;

  /** The threads that may end a lease. */
  enum Scope {
    TAKER,
    /** The taker, which is a candidate in an election. */
    CANDIDATE,
    ANY_THREAD
  }

  private record Loss(LostReason reason, String message) {}

  private record Callback(
      Consumer<? super NotHolderException> action, AtomicBoolean isStarted, CountDownLatch ended) {
    Callback(Consumer<? super NotHolderException> action) {
      this(action, new AtomicBoolean(), new CountDownLatch(1));
    }
  }

  RegistryLease(Claim claim, Scope scope, Grant grant, Reply granted, RetryNodes cluster) {
    this.claim = claim;
    this.grant = grant;
    this.cluster = cluster;
    endsWithTaker = scope != Scope.ANY_THREAD;
    isOfElection = scope == Scope.CANDIDATE;
    // The grant's TTL may be the longer one of another guard with the same owner.
    ttlMs = Math.min(granted.body().number("ttl_ms"), claim.options().ttlMs());
    deadlineMs = granted.deadlineMs();
    renewAtMs = nextRenewalAtMs();
  }

  /** After a quarter of the TTL, or of the time left if a slow response has used up much of it. */
  long nextRenewalAtMs() {
    long nowMs = Clock.nowMs();
    return nowMs + Math.min(ttlMs, deadlineMs - nowMs) / 4;
  }

  /** Whether it is an adapter's lock for a task, which the client's close doesn't affect. */
  boolean isOfAdapter() {
    return claim.options().outlastsClient();
  }

  /**
   * Whether a closed client still renews it. If the JVM keeps running, that ends once its work is
   * told of the loss: that work may never end its guard, and the lock would be held for good.
   */
  boolean outlastsClient() {
    boolean mayStillWork = cluster.isClosedInShutdown() || !stopsAtLoss;
    return isOfAdapter() || (mayStillWork && !isOfElection);
  }

  long deadlineMs() {
    return deadlineMs;
  }

  boolean hasTimeLeft() {
    return loss == null && Clock.nowMs() < deadlineMs;
  }

  boolean isHeld() {
    return isHeldAt(Clock.nowMs());
  }

  boolean isHeldAt(long nowMs) {
    if (!isEnded && loss == null && nowMs >= deadlineMs) {
      lose(
          LostReason.EXPIRED,
          "no renewal has succeeded in time" + (trouble.isEmpty() ? "" : ": " + trouble));
    }
    return !isEnded && loss == null;
  }

  void prolong(long newDeadlineMs) {
    if (isHeld()) {
      deadlineMs = Math.max(deadlineMs, newDeadlineMs);
    }
  }

  /** A new exception for the loss, with the caller's stack, or null. */
  @Nullable NotHolderException loss() {
    isHeld();
    return exceptionFor(loss);
  }

  /** The same for the loss that the user is told of. */
  @Nullable NotHolderException reportedLoss() {
    isHeld();
    return exceptionFor(reported);
  }

  private static @Nullable NotHolderException exceptionFor(@Nullable Loss known) {
    return known == null ? null : new NotHolderException(known.reason(), known.message());
  }

  boolean isReportedLost() {
    return reported != null;
  }

  /** Does nothing if the lease was lost or has ended already. */
  void lose(LostReason reason, String why) {
    Loss found = lossFor(reason, why);
    lock.lock();
    try {
      if (isEnded || loss != null) {
        return;
      }
      reported = Objects.requireNonNullElse(reported, found);
      loss = found;
    } finally {
      lock.unlock();
    }
    RegistryCallerHolds.remove(this);
    Log.later(WARNING, found.message(), null); // It comes first, because a callback may exit.
    startCallbacks();
  }

  /** Tells the user of a loss, so that the work stops, but keeps the lock. */
  void reportLoss(LostReason reason, String why) {
    lock.lock();
    try {
      if (!isEnded && reported == null) {
        reported = lossFor(reason, why);
      }
    } finally {
      lock.unlock();
    }
    startCallbacks();
  }

  private Loss lossFor(LostReason reason, String why) {
    return new Loss(reason, "the lock " + Text.quote(grant.name()) + " was lost: " + why);
  }

  void onLost(Consumer<? super NotHolderException> callback) {
    lock.lock();
    try {
      if (reported == null) {
        callbacks.add(new Callback(callback));
        return;
      }
    } finally {
      lock.unlock();
    }
    tell(new Callback(callback));
  }

  /**
   * Starts the callbacks of a loss, and returns whether none is left. It may be repeated, because
   * there may be no memory or no thread for them at first.
   */
  boolean startCallbacks() {
    if (reported == null) {
      return true;
    }
    try {
      callbacks.forEach(this::tell); // Nothing is added once a loss is reported.
      return callbacks.stream().allMatch(callback -> callback.isStarted().get());
    } catch (OutOfMemoryError e) {
      return false;
    }
  }

  /**
   * Each callback gets a thread, so that a slow one delays neither renewals nor other callbacks.
   */
  private void tell(Callback callback) {
    if (callback.isStarted().get()) {
      return;
    }
    cluster.threads.run(() -> {
      NotHolderException known = Objects.requireNonNull(reportedLoss());
      if (!callback.isStarted().compareAndSet(false, true)) {
        return;
      }
      try {
        callback.action().accept(known);
      } catch (RuntimeException e) {
        Log.warn("the onLost callback of the lock " + Text.quote(grant.name()) + " has failed", e);
      } finally {
        callback.ended().countDown();
      }
    });
  }

  /** Waits until the callbacks of a loss have returned. */
  void awaitCallbacks(long giveUpAtMs) {
    if (reported == null) {
      return;
    }
    for (Callback callback : callbacks) {
      Threads.uninterruptibly(
          () -> callback.ended().await(giveUpAtMs - Clock.nowMs(), TimeUnit.MILLISECONDS));
    }
  }

  /** Stops the renewals. Returns false if that has happened before. */
  boolean end() {
    RegistryCallerHolds.remove(this);
    isHeld();
    lock.lock();
    try {
      boolean isFirst = !isEnded;
      isEnded = true;
      return isFirst;
    } finally {
      lock.unlock();
    }
  }
}
