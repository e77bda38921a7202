package lockstead;

import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.Set;

/**
 * The bound on the TLS handshakes that a crowd of acquires has under way with one node.
 *
 * <p>A JVM's first handshakes take much CPU time, and all share the I/O thread. Without a bound,
 * each would end only with the last, and their callers would give up and begin more. The bound
 * grows with each success, because a long link needs many at once.
 */
final class TransportHandshakes {
  private static final int LIMIT_FIRST = 4;
  private static final int LIMIT_MAX = 64;
  private static final double LIMIT_STEP = 0.25;

  private final Set<TransportExchange> underWay = new HashSet<>();
  private final Set<TransportExchange> queue = new LinkedHashSet<>();
  private double limit = LIMIT_FIRST;

  /** Returns whether it may connect now. If not, it is started again at its turn. */
  synchronized boolean enter(TransportExchange exchange) {
    if (exchange.reply.isDone()) {
      return false;
    }
    boolean hasTurn = underWay.size() < limit || underWay.contains(exchange);
    (hasTurn ? underWay : queue).add(exchange);
    return hasTurn;
  }

  /** Takes in that an exchange was sent, or has ended. It may be repeated. */
  synchronized void leave(TransportExchange exchange, Threads threads) {
    queue.remove(exchange);
    if (underWay.remove(exchange) && exchange.isSent()) {
      limit = Math.min(limit + LIMIT_STEP, LIMIT_MAX);
    }
    // With a full heap, an exchange may have ended without leaving.
    underWay.removeIf(other -> other.reply.isDone());
    while (underWay.size() < limit && !queue.isEmpty()) {
      TransportExchange next = queue.iterator().next();
      queue.remove(next);
      underWay.add(next);
      threads.after(0, next::start);
    }
  }
}
