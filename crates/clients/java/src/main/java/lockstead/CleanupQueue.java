package lockstead;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.RejectedExecutionException;

/**
 * Cancels and releases that no caller waits for. Each is repeated until a node answers it, for up
 * to an hour.
 */
final class CleanupQueue {
  private static final long TRY_MS_MAX = 3_600_000;
  private static final int UNDER_WAY_MAX = 8;
  private static final int QUEUE_LENGTH_MAX = 10_000;

  private final RetryNodes cluster;
  private final ExecutorService pool;

  CleanupQueue(RetryNodes cluster) {
    this.cluster = cluster;
    pool = cluster.threads.pool("cleanup", UNDER_WAY_MAX, QUEUE_LENGTH_MAX);
  }

  /** Queues a request for this lock, and waits for its response for at most {@code waitMs}. */
  void add(String name, Request request, long waitMs) {
    long nowMs = Clock.nowMs();
    CountDownLatch ended = new CountDownLatch(1);
    try {
      pool.execute(() -> {
        send(name, request, nowMs + TRY_MS_MAX);
        ended.countDown();
      });
      Threads.uninterruptibly(() -> ended.await(nowMs + waitMs - Clock.nowMs(), MILLISECONDS));
    } catch (RejectedExecutionException e) {
      if (!cluster.isClosed()) {
        Log.warnOnce("too many cancels and releases are queued, so some locks are left to expire");
      }
    }
  }

  private void send(String name, Request request, long deadlineMs) {
    try {
      Reply reply = Threads.uninterruptibly(() -> new RetryLoop(cluster, deadlineMs).ask(request));
      if (!reply.is("not_holder")) {
        reply.orThrow();
      }
    } catch (LocksteadException | IllegalStateException e) {
      if (!cluster.isClosed()) {
        Log.warn(
            "the lock "
                + Text.quote(name)
                + " may stay taken until it expires: "
                + request
                + " has failed: "
                + e.getMessage());
      }
    }
  }
}
