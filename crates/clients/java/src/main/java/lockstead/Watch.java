package lockstead;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ThreadLocalRandom;
import java.util.stream.Collectors;
import org.jspecify.annotations.Nullable;

/**
 * The state of some locks, and then each change once and in order. A watch may lag, so it protects
 * nothing.
 *
 * <p>It has a connection of its own, and resumes at another node by itself. One thread at a time
 * may call {@link #next}, and any thread {@link #close}.
 */
public final class Watch implements AutoCloseable {
  private static final long PAUSE_MS = 1_000;
  private static final long OPEN_MS_FIRST = 2_000;

  private final RetryNodes cluster;
  private final List<String> query;
  private final WatchOptions options;
  private final Queue<Event> ready = new ArrayDeque<>();

  /** The failures since the last block, or since the last pause. */
  private final Map<TransportEndpoint, Reply> failures = new LinkedHashMap<>();

  private final CountDownLatch closed = new CountDownLatch(1);
  private volatile @Nullable WatchStream stream;
  private int turn = ThreadLocalRandom.current().nextInt(1 << 20);
  private long openMsMax = OPEN_MS_FIRST;
  private long connectAtMs;
  private String lastId;
  private boolean hasOpened;
  private boolean isDisconnected;

  Watch(RetryNodes cluster, String field, String value, WatchOptions options) {
    this.cluster = cluster;
    this.options = options;
    query = List.of(field, value, "renewals", Boolean.toString(options.hasRenewals));
    lastId = options.afterId;
  }

  /**
   * Waits for the next event. Returns null once the watch is closed. An interrupt loses no event.
   *
   * @throws UnavailableException if the first stream does not open within the client's timeout;
   *     after that, the watch tries forever
   * @throws RefusedException if the cluster refuses the request or the key
   */
  public @Nullable Event next() throws InterruptedException {
    long giveUpAtMs = Clock.nowMs() + cluster.timeoutMs;
    while (ready.isEmpty() && closed.getCount() > 0) {
      cluster.checkOpen();
      WatchStream current = stream;
      if (current == null) {
        connect();
        continue;
      }
      try {
        take(current.next());
      } catch (WatchStream.Ended ended) {
        current.close();
        stream = null;
        if (closed.getCount() > 0 && !cluster.isClosed()) {
          noteFailure(current.node, ended.reply, giveUpAtMs);
        }
      }
    }
    return closed.getCount() > 0 ? ready.remove() : null;
  }

  /** Closes the connection. */
  @Override
  public void close() {
    closed.countDown();
    WatchStream current = stream;
    if (current != null) {
      current.close();
    }
  }

  private void connect() throws InterruptedException {
    if (closed.await(connectAtMs - Clock.nowMs(), MILLISECONDS)) {
      return;
    }
    List<String> all = new ArrayList<>(query);
    all.addAll(lastId.isEmpty() ? List.of() : List.of("after", lastId));
    Request request = Request.get("/v1/locks/watch", json -> false, all.toArray(String[]::new));
    List<TransportEndpoint> nodes = cluster.endpoints();
    stream =
        WatchStream.open(
            cluster, nodes.get(Math.floorMod(turn++, nodes.size())), request, openMsMax);
    connectAtMs = Clock.nowMs() + PAUSE_MS / 10; // A stream may end right after its first block.
    if (closed.getCount() == 0) {
      close();
    }
  }

  private void take(WatchStream.Block block) {
    hasOpened = true;
    failures.clear();
    if (isDisconnected && options.hasOutages) {
      ready.add(Event.ofOutage(Event.Type.RECONNECTED, lastId, null));
    }
    isDisconnected = false;
    lastId = block.id().isEmpty() ? lastId : block.id();
    Event.ofNode(block.kind(), lastId, block.data()).ifPresent(ready::add);
  }

  private void noteFailure(TransportEndpoint node, Reply reply, long giveUpAtMs) {
    if (reply.kind() == Reply.Kind.REFUSAL) {
      throw reply.exception();
    }
    // An endpoint has failed for good only when it is tried again: the first failure may just be
    // the end of a stream.
    boolean isRoundOver =
        failures.put(node, reply) != null && failures.keySet().containsAll(cluster.endpoints());
    boolean isLate = !hasOpened && Clock.nowMs() >= giveUpAtMs;
    if (!isRoundOver && !isLate) {
      return;
    }
    String troubles =
        "no node serves the watch: "
            + failures.values().stream().map(Reply::toString).collect(Collectors.joining("; "));
    Set<Reply.Kind> kinds = failures.values().stream().map(Reply::kind).collect(Collectors.toSet());
    failures.clear();
    connectAtMs = Clock.nowMs() + PAUSE_MS;
    openMsMax = Transport.RESPONSE_MS_MAX;
    if (kinds.equals(Set.of(Reply.Kind.LOCAL_REFUSAL))) {
      throw reply.exception();
    }
    if (isLate || (!hasOpened && kinds.equals(Set.of(Reply.Kind.MISCONFIGURED)))) {
      throw new UnavailableException(troubles);
    }
    if (hasOpened && !isDisconnected) {
      isDisconnected = true;
      Log.warn(troubles);
      if (options.hasOutages) {
        ready.add(Event.ofOutage(Event.Type.DISCONNECTED, lastId, troubles));
      }
    }
  }
}
