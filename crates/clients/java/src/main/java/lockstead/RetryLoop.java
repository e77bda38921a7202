package lockstead;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.Semaphore;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import org.jspecify.annotations.Nullable;

/**
 * The retry loop of one request: it asks node after node until one gives a definite response. It
 * runs in the caller's thread. Only {@link Renewer} and {@link Watch} retry without it.
 *
 * <ol>
 *   <li>A request that waits at a node has one copy at a time. Any other is hedged: it gets a
 *       further copy after a second of silence, and the first definite response wins.
 *   <li>No copy starts after the deadline, but those that are open are heard out.
 *   <li>No copy is open when {@link #ask} ends.
 * </ol>
 */
final class RetryLoop {
  private static final long SILENCE_MS = 1_000;
  private static final long PAUSE_MS_MIN = 100;
  private static final long PAUSE_MS_MAX = 1_000;

  /** The longest sleep, so that the call soon sees new addresses, a suspend or a closed client. */
  private static final long LOOK_MS = 250;

  private final RetryNodes cluster;
  private final Map<TransportEndpoint, Backoff> backoffs = new HashMap<>();
  private final List<Copy> open = new ArrayList<>();
  private final Semaphore ended = new Semaphore(0);
  private long deadlineMs;
  private long pollLateMs;
  private long starvedAtMs = Long.MAX_VALUE;
  private boolean outlastsClient;
  private boolean mayHaveTakenEffect;
  private boolean hasWarned;

  /** An open request, and by how much its response may be late. */
  private record Copy(TransportExchange exchange, long lateMs) {
    /** A node that takes no connection is left without sitting out the wait. */
    long limitMs() {
      long waitMs = exchange.request.waitMs();
      return lateMs + (exchange.isWaiting() ? waitMs : Math.min(waitMs, SILENCE_MS));
    }
  }

  /** The pause before the next try at one node. */
  private static final class Backoff {
    long nextAtMs;
    long pauseMs = PAUSE_MS_MIN;
    @Nullable Reply lastFailure;
  }

  RetryLoop(RetryNodes cluster, long deadlineMs) {
    this.cluster = cluster;
    this.deadlineMs = deadlineMs;
    pollLateMs = Math.max(SILENCE_MS, 3 * cluster.roundTripMs());
  }

  /** A loop with the client's timeout. */
  RetryLoop(RetryNodes cluster) {
    this(cluster, Clock.nowMs() + cluster.timeoutMs);
  }

  /** A loop that ends a guard's lock. It goes on after the client's close. */
  static RetryLoop toEnd(RetryNodes cluster, long deadlineMs) {
    RetryLoop loop = new RetryLoop(cluster, deadlineMs);
    loop.outlastsClient = true;
    return loop;
  }

  /** Whether its copies have got no file descriptor for a while. */
  boolean isStarved() {
    return starvedAtMs <= Clock.nowMs() - SILENCE_MS;
  }

  long deadlineMs() {
    return deadlineMs;
  }

  void extend(long moreMs) {
    deadlineMs += moreMs;
  }

  /** Whether any copy so far has ended without a response. */
  boolean mayHaveTakenEffect() {
    return mayHaveTakenEffect;
  }

  Reply ask(Request request) throws InterruptedException {
    return ask(() -> request);
  }

  /**
   * Asks for a release, and repeats it with the use number that {@code other_use} names. The
   * cleanup queue must not use this, because the use with that number may have begun after its
   * caller returned.
   */
  Reply release(Request first) throws InterruptedException {
    Reply reply = ask(first);
    while (reply.is("other_use") && reply.body().get("use_number") instanceof Number useNumber) {
      if (Clock.nowMs() >= deadlineMs) {
        throw new UnavailableException("no time is left to repeat the release: " + reply);
      }
      Map<String, Object> body = new HashMap<>(first.body());
      body.put("use_number", useNumber);
      reply = ask(new Request(first.path(), body, first.isWhole()));
    }
    return reply;
  }

  /**
   * Returns a success or a refusal. Each copy is made just before it is sent.
   *
   * @throws UnavailableException if no node has given one in time
   */
  Reply ask(Supplier<Request> copies) throws InterruptedException {
    if (Thread.interrupted()) {
      throw new InterruptedException();
    }
    backoffs.clear();
    starvedAtMs = Long.MAX_VALUE;
    try {
      return untilDefinite(copies);
    } catch (InterruptedException e) {
      // The next call starts elsewhere, because callers may always leave before a copy counts as
      // silent. If the node of a wait hangs, the cancel that follows finds that out.
      for (Copy copy : open) {
        if (!copy.exchange().isWaiting()) {
          cluster.passOver(copy.exchange().node());
        }
      }
      throw e;
    } finally {
      mayHaveTakenEffect |= !open.isEmpty();
      open.forEach(copy -> copy.exchange().cancel());
      open.clear();
    }
  }

  private Reply untilDefinite(Supplier<Request> copies) throws InterruptedException {
    long begunMs = Clock.nowMs();
    long nextCopyAtMs = 0;
    for (boolean isFirst = true; ; isFirst = false) {
      if (!outlastsClient || cluster.isShutDown()) {
        cluster.checkOpen();
      }
      long nowMs = Clock.nowMs();
      boolean hasTime = isFirst || nowMs < deadlineMs;
      if (!hasTime && open.isEmpty()) {
        return giveUp();
      }
      if (hasTime && nowMs >= nextCopyAtMs) {
        nextCopyAtMs = sendCopy(copies, nowMs);
      }
      TransportExchange exchange =
          nextEnded(hasTime ? Math.min(nextCopyAtMs - nowMs, LOOK_MS) : LOOK_MS);
      if (exchange == null) {
        continue;
      }
      Reply reply = exchange.reply.join();
      if (reply.isDefinite()) {
        return reply;
      }
      noteFailure(exchange.node(), reply);
      if (open.isEmpty() && isHopeless(Clock.nowMs() - begunMs)) {
        return giveUp();
      }
      if (!hasWarned
          && nowMs - begunMs > cluster.timeoutMs
          && deadlineMs - nowMs > cluster.timeoutMs) {
        hasWarned = true;
        Log.warn("no node responds, and the client goes on trying: " + troubles());
      }
      nextCopyAtMs = 0;
    }
  }

  /**
   * Waits for a copy that ends or is too late, and takes it out. Returns null if there is none yet.
   */
  private @Nullable TransportExchange nextEnded(long sleepMsMax) throws InterruptedException {
    long sleepMs = sleepMsMax;
    for (Copy copy : open) {
      sleepMs = Math.min(sleepMs, copy.exchange().sentMs + copy.limitMs() - Clock.nowMs());
    }
    var _ = ended.tryAcquire(sleepMs, MILLISECONDS);
    for (int i = 0; i < open.size(); i++) {
      Copy copy = open.get(i);
      if (copy.exchange().endAfter(copy.limitMs())) {
        return open.remove(i).exchange();
      }
    }
    return null;
  }

  /** Sends a copy to the node whose turn it is, if any is ready. Returns when to come back. */
  private long sendCopy(Supplier<Request> copies, long nowMs) {
    open.forEach(copy -> copy.exchange().noteSilence());
    TransportEndpoint node =
        Collections.min(cluster.nodes(), Comparator.comparingLong(each -> readyAtMs(each, nowMs)));
    if (readyAtMs(node, nowMs) > nowMs) {
      return Math.min(readyAtMs(node, nowMs), nowMs + LOOK_MS);
    }
    Request request = copies.get();
    long waitMs = request.waitMs();
    long lateMs = Transport.RESPONSE_MS_MAX;
    if (waitMs > 0 && nowMs + waitMs + pollLateMs < deadlineMs) {
      lateMs = Math.min(pollLateMs, lateMs);
    }
    long openThere = open.stream().filter(copy -> copy.exchange().node().equals(node)).count();
    backoffAt(node).nextAtMs = nowMs + (SILENCE_MS << openThere);
    TransportExchange exchange = cluster.send(node, request);
    open.add(new Copy(exchange, lateMs));
    exchange.reply.thenRun(ended::release);
    return waitMs > 0 ? Long.MAX_VALUE : nowMs + SILENCE_MS;
  }

  private long readyAtMs(TransportEndpoint node, long nowMs) {
    return Math.max(backoffAt(node).nextAtMs, node.busyUntilMs > nowMs ? node.busyUntilMs : 0);
  }

  private Backoff backoffAt(TransportEndpoint node) {
    return backoffs.computeIfAbsent(node, any -> new Backoff());
  }

  private void noteFailure(TransportEndpoint node, Reply reply) {
    Log.debug("trying again after " + reply);
    long nowMs = Clock.nowMs();
    mayHaveTakenEffect |= reply.mayHaveTakenEffect();
    starvedAtMs =
        reply.kind() == Reply.Kind.STARVED ? Math.min(starvedAtMs, nowMs) : Long.MAX_VALUE;
    if (nowMs - reply.sentMs() >= pollLateMs) {
      pollLateMs = Math.min(2 * pollLateMs, Transport.RESPONSE_MS_MAX);
    }
    Backoff backoff = backoffAt(node);
    backoff.lastFailure = reply;
    backoff.nextAtMs =
        nowMs + ThreadLocalRandom.current().nextLong(backoff.pauseMs / 2, backoff.pauseMs);
    backoff.pauseMs = Math.min(2 * backoff.pauseMs, PAUSE_MS_MAX);
  }

  /** Whether the last failures of all nodes show a mistake that more time won't cure. */
  private boolean isHopeless(long triedMs) {
    Set<Reply.Kind> kinds = new HashSet<>();
    for (TransportEndpoint node : cluster.nodes()) {
      Reply failure = backoffAt(node).lastFailure;
      kinds.add(failure == null ? Reply.Kind.UNKNOWN : failure.kind());
    }
    if (kinds.contains(Reply.Kind.UNKNOWN)
        || kinds.contains(Reply.Kind.BUSY)
        || kinds.contains(Reply.Kind.STARVED)) {
      return false;
    }
    return kinds.contains(Reply.Kind.LOCAL_REFUSAL)
        || kinds.equals(Set.of(Reply.Kind.MISCONFIGURED))
        || (kinds.contains(Reply.Kind.STRANGER)
            && !cluster.hasAnswered()
            && triedMs >= cluster.timeoutMs);
  }

  private Reply giveUp() {
    for (TransportEndpoint node : cluster.endpoints()) {
      Reply failure = backoffAt(node).lastFailure;
      if (failure != null && failure.kind() == Reply.Kind.LOCAL_REFUSAL) {
        return failure;
      }
    }
    throw new UnavailableException("no node has responded: " + troubles());
  }

  private String troubles() {
    return cluster.nodes().stream()
        .map(node -> Objects.toString(backoffAt(node).lastFailure, node.url + ": not asked"))
        .collect(Collectors.joining("; "));
  }
}
