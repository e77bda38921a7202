package lockstead;

import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.LongSupplier;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/**
 * The limit on acquires under way, so that a slow cluster gets no more work than a quick one. It
 * adapts like TCP's congestion window: see "Limit the load" in docs/writing-a-client.md.
 */
final class Admission {
  private static final int LIMIT_FIRST = 64;
  private static final int LIMIT_MIN = 16;
  private static final int LIMIT_MAX = 2_048;
  private static final int QUIET_ACQUIRES_MAX = 8;

  /** How long a response may always take, beside three commits. */
  private static final long SLOW_FROM_MS = 500;

  /** Releases queue apart, with twice as many places, so that they keep up with the grants. */
  final AdmissionSemaphore releases = new AdmissionSemaphore(2 * LIMIT_FIRST);

  private final AdmissionSemaphore places = new AdmissionSemaphore(LIMIT_FIRST);
  private final AtomicInteger acquires = new AtomicInteger();
  private final ReentrantLock adapting = new ReentrantLock();
  private final AdmissionStalls lag;
  private double limit = LIMIT_FIRST;
  private long quickestMs = -1; // before the first response
  private long commitMs;
  private long halvedAtMs;

  Admission(RetryNodes cluster) {
    lag = new AdmissionStalls(cluster, places::hasQueue);
  }

  /**
   * Counts an acquire as open. Returns whether so few are that it may wait at a node without a
   * place.
   */
  boolean begin() {
    return acquires.incrementAndGet() <= QUIET_ACQUIRES_MAX;
  }

  void end() {
    acquires.decrementAndGet();
  }

  /**
   * Asks while it has a place. Callers queue for one in order, until shortly before their deadline.
   * Their time doesn't run while the program is blocked, except in an outage.
   */
  Reply admit(RetryLoop call, Supplier<Request> copies) throws InterruptedException {
    long leftMs = call.deadlineMs() - Clock.nowMs();
    long giveUpAtMs = call.deadlineMs() - Math.min(1_000, leftMs / 2);
    long blockedAtArrivalMs = lag.blockedMs();
    LongSupplier queuesUntilMs =
        () -> {
          lag.start();
          return giveUpAtMs + lag.excusedMsSince(blockedAtArrivalMs);
        };
    if (!places.take(queuesUntilMs)) {
      throw new UnavailableException(
          "the cluster can't keep up with this client's acquires, so nothing was sent");
    }
    long begunMs = Clock.nowMs();
    long blockedBeforeMs = lag.blockedMs();
    call.extend(lag.excusedMsSince(blockedAtArrivalMs));
    Reply reply = null;
    try {
      reply = call.ask(notingRepeats(copies));
      lag.noteResponse();
      return reply;
    } finally {
      adapt(begunMs, lag.blockedMs() - blockedBeforeMs, reply);
      places.add(1);
    }
  }

  /** A call makes a further copy only if the earlier ones have failed or are slow. */
  private Supplier<Request> notingRepeats(Supplier<Request> copies) {
    AtomicInteger made = new AtomicInteger();
    return () -> {
      if (made.incrementAndGet() > 1) {
        lag.noteTrouble();
      }
      return copies.get();
    };
  }

  private void adapt(long begunMs, long blockedMs, @Nullable Reply reply) {
    adapting.lock();
    try {
      long nowMs = Clock.nowMs();
      long tookMs = nowMs - begunMs;
      if (reply != null && (quickestMs < 0 || tookMs < quickestMs)) {
        quickestMs = tookMs;
      }
      if (reply != null && reply.isSuccess()) {
        commitMs =
            Math.min(reply.body().number("ttl_ms") - reply.body().number("expires_in_ms"), 400);
      }
      int before = (int) limit;
      long allowedMs = Math.max(SLOW_FROM_MS, quickestMs * 3 / 2) + 3 * commitMs;
      if (tookMs > allowedMs) {
        if (tookMs - blockedMs > allowedMs && begunMs >= halvedAtMs) {
          limit = Math.max(limit / 2, LIMIT_MIN);
          halvedAtMs = nowMs;
        }
      } else if (reply != null && (places.hasQueue() || limit < LIMIT_FIRST)) {
        limit = Math.min(limit + 0.25, LIMIT_MAX);
      }
      places.add((int) limit - before);
      releases.add(2 * ((int) limit - before));
    } finally {
      adapting.unlock();
    }
  }
}
