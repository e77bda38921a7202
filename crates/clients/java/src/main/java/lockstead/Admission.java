package lockstead;

import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.LongSupplier;
import java.util.function.Supplier;

/** The queues in which acquires and releases wait for a place within the {@link AdmissionLimit}. */
final class Admission {
  private static final int QUIET_ACQUIRES_MAX = 8;

  final AdmissionWaiters waiters = new AdmissionWaiters();

  private final AdmissionLimit limit = new AdmissionLimit();
  private final AtomicInteger acquires = new AtomicInteger();
  private final AdmissionStalls stalls;

  Admission(RetryNodes cluster) {
    stalls = new AdmissionStalls(cluster, limit.places::hasQueue);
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
  Reply admit(RetryLoop loop, Supplier<Request> copies) throws InterruptedException {
    long leftMs = loop.deadlineMs() - Clock.nowMs();
    long giveUpAtMs = loop.deadlineMs() - Math.min(1_000, leftMs / 2);
    long blockedAtArrivalMs = stalls.blockedMs();
    LongSupplier queuesUntilMs =
        () -> {
          stalls.start();
          return giveUpAtMs + stalls.excusedMsSince(blockedAtArrivalMs);
        };
    if (!limit.places.take(queuesUntilMs)) {
      throw new UnavailableException(
          "the cluster can't keep up with this client's acquires, so nothing was sent");
    }
    long begunMs = Clock.nowMs();
    long blockedBeforeMs = stalls.blockedMs();
    loop.extend(stalls.excusedMsSince(blockedAtArrivalMs));
    Reply reply = null;
    try {
      reply = loop.ask(notingRepeats(copies));
      stalls.noteResponse();
      return reply;
    } finally {
      limit.adapt(begunMs, stalls.blockedMs() - blockedBeforeMs, reply);
      limit.places.add(1);
    }
  }

  /** Releases a token. An interrupt doesn't stop it. */
  void release(Request release, RetryLoop loop) {
    if (!Threads.uninterruptibly(() -> limit.releases.take(loop::deadlineMs))) {
      throw new UnavailableException(
          "the cluster can't keep up with this client's releases, so nothing was sent");
    }
    try {
      Reply reply = Threads.uninterruptibly(() -> loop.release(release));
      if (!(reply.is("not_holder")
          && loop.mayHaveTakenEffect())) { // An earlier copy may have released it.
        reply.orThrow();
      }
    } finally {
      limit.releases.add(1);
    }
  }

  /** The retry loop makes a further copy only if the earlier ones have failed or are slow. */
  private Supplier<Request> notingRepeats(Supplier<Request> copies) {
    AtomicInteger made = new AtomicInteger();
    return () -> {
      if (made.incrementAndGet() > 1) {
        stalls.noteTrouble();
      }
      return copies.get();
    };
  }
}
