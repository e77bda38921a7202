package lockstead;

import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.ReentrantLock;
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

  /** Releases queue apart, with twice as many places, so that they keep up with the grants. */
  final Places releases = new Places(2 * LIMIT_FIRST);

  private final Places places = new Places(LIMIT_FIRST);
  private final AtomicInteger acquires = new AtomicInteger();
  private final ReentrantLock adapting = new ReentrantLock();
  private double limit = LIMIT_FIRST;
  private double quickestMs = 500;
  private long commitMs;
  private long adaptedAtMs;
  private long halvedAtMs;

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
   */
  Reply admit(long deadlineMs, Threads.Blocking<Reply> ask) throws InterruptedException {
    long leftMs = deadlineMs - Clock.nowMs();
    if (!places.take(deadlineMs - Math.min(1_000, leftMs / 2))) {
      throw new UnavailableException(
          "the cluster can't keep up with this client's acquires, so nothing was sent");
    }
    long begunMs = Clock.nowMs();
    Reply reply = null;
    try {
      reply = ask.run();
      return reply;
    } finally {
      adapt(begunMs, reply);
      places.add(1);
    }
  }

  private void adapt(long begunMs, @Nullable Reply reply) {
    adapting.lock();
    try {
      long nowMs = Clock.nowMs();
      long tookMs = nowMs - begunMs;
      if (reply != null) {
        quickestMs =
            Math.min((double) Math.min(tookMs, 500), quickestMs + (nowMs - adaptedAtMs) * 0.02);
        adaptedAtMs = nowMs;
      }
      if (reply != null && reply.isSuccess()) {
        commitMs =
            Math.min(reply.body().number("ttl_ms") - reply.body().number("expires_in_ms"), 400);
      }
      int before = (int) limit;
      if (tookMs > quickestMs + 3 * commitMs + Math.max(quickestMs / 2, 100)) {
        if (begunMs >= halvedAtMs) {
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
