package lockstead;

import java.util.ArrayDeque;
import java.util.Deque;
import java.util.HashMap;
import java.util.Map;
import org.apache.hc.core5.io.CloseMode;
import org.apache.hc.core5.reactor.IOSession;
import org.jspecify.annotations.Nullable;

/**
 * The connections between two requests. The newest is used first, so that those which are not
 * needed grow old.
 */
final class TransportPool {
  /** An older one could reach its limit just as a request is sent. */
  private static final long AGE_MS_MAX = TransportConnections.SILENCE_MS_MAX - 2_000;

  /** Up to how many idle connections one with a spared descriptor is kept. */
  private static final int SPARED_MAX = 4;

  private final Map<TransportEndpoint, Deque<Idle>> byNode = new HashMap<>();

  /** {@code isSpared} says that it has one of the file descriptors that waiters leave to others. */
  record Connection(IOSession session, boolean isSpared) {
    void close() {
      session.close(CloseMode.IMMEDIATE);
    }
  }

  private record Idle(Connection connection, long sinceMs) {}

  /**
   * A waiter in a crowd leaves one to renewals, in case the program needs all other descriptors.
   */
  synchronized @Nullable Connection take(TransportEndpoint node, Request.Rank rank) {
    closeOlder(node, Clock.nowMs() - AGE_MS_MAX);
    Deque<Idle> idle = byNode.get(node);
    while (idle != null && !idle.isEmpty()) {
      Connection newest = idle.getLast().connection();
      if (rank == Request.Rank.WAITER_IN_CROWD && (idle.size() == 1 || newest.isSpared())) {
        return null;
      }
      idle.removeLast();
      if (newest.session().isOpen()) {
        return newest;
      }
      newest.close();
    }
    return null;
  }

  synchronized void put(TransportEndpoint node, Connection connection) {
    long nowMs = Clock.nowMs();
    if (!byNode.containsKey(node)) { // Over time, a cluster can have any number of addresses.
      byNode.keySet().forEach(other -> closeOlder(other, nowMs - AGE_MS_MAX));
      byNode.values().removeIf(Deque::isEmpty);
    }
    Deque<Idle> idle = byNode.computeIfAbsent(node, any -> new ArrayDeque<>());
    if (!connection.session().isOpen() || (connection.isSpared() && idle.size() >= SPARED_MAX)) {
      connection.close();
    } else {
      idle.addLast(new Idle(connection, nowMs));
    }
  }

  /** Closes those that have had no response after this time. */
  synchronized void closeOlder(TransportEndpoint node, long sinceMs) {
    Deque<Idle> idle = byNode.get(node);
    while (idle != null && !idle.isEmpty() && idle.getFirst().sinceMs() <= sinceMs) {
      idle.removeFirst().connection().close();
    }
  }

  synchronized void closeAll() {
    byNode.keySet().forEach(node -> closeOlder(node, Long.MAX_VALUE));
  }
}
