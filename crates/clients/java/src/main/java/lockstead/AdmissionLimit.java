package lockstead;

import java.util.concurrent.locks.ReentrantLock;
import org.jspecify.annotations.Nullable;

/**
 * The limit on acquires under way, so that a slow cluster gets no more work than a quick one. It
 * adapts like TCP's congestion window: see "Limit the load" in docs/writing-a-client.md.
 */
final class AdmissionLimit {
  private static final int LIMIT_FIRST = 64;
  private static final int LIMIT_MIN = 16;
  private static final int LIMIT_MAX = 2_048;

  /** How long a response may always take, beside three commits. */
  private static final long SLOW_FROM_MS = 500;

  /** Releases queue apart, with twice as many places, so that they keep up with the grants. */
  final AdmissionSemaphore releases = new AdmissionSemaphore(2 * LIMIT_FIRST);

  final AdmissionSemaphore places = new AdmissionSemaphore(LIMIT_FIRST);
  private final ReentrantLock adapting = new ReentrantLock();
  private double limit = LIMIT_FIRST;
  private long quickestMs = -1; // before the first response
  private long commitMs;
  private long halvedAtMs;

  void adapt(long begunMs, long blockedMs, @Nullable Reply reply) {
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
