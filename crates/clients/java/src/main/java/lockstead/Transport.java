package lockstead;

import static java.lang.System.Logger.Level.DEBUG;
import static java.lang.System.Logger.Level.WARNING;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import javax.net.ssl.SSLContext;
import org.jspecify.annotations.Nullable;

/** The exchanges that a client has open, and the connections that they use. */
final class Transport {
  /** The longest that a node takes to respond, besides a request's wait. */
  static final long RESPONSE_MS_MAX = 6_000;

  private static final int UNSENT_MAX = 4;

  final TransportCredentials credentials;
  final Threads threads;

  private final @Nullable SSLContext tls;
  private final Set<TransportExchange> open = ConcurrentHashMap.newKeySet();
  private TransportConnections connections;
  private boolean isClosed;

  /**
   * Renewals get an I/O thread of their own once they would have to wait for many TLS handshakes.
   */
  private @Nullable TransportConnections ofRenewals;

  Transport(TransportCredentials credentials, Threads threads) {
    this.credentials = credentials;
    this.threads = threads;
    tls = credentials.tls();
    connections = new TransportConnections(tls, threads);
  }

  /** With a {@code stream}, that gets the body of a 200, and the exchange lasts as long. */
  TransportExchange send(
      TransportExchange.Route route, Request request, TransportMessages.@Nullable Stream stream) {
    TransportExchange exchange = new TransportExchange(this, route, request, stream);
    open.add(exchange);
    exchange.start();
    return exchange;
  }

  void forget(TransportExchange ended) {
    open.remove(ended);
  }

  synchronized TransportConnections connectionsFor(Request request) {
    if (isClosed) {
      throw new IllegalStateException("the client is closed");
    }
    if (request.rank() == Request.Rank.RENEWAL && (ofRenewals != null || hasManyHandshakes())) {
      try {
        ofRenewals =
            ofRenewals == null ? new TransportConnections(tls, threads) : revived(ofRenewals);
        return ofRenewals;
      } catch (IllegalStateException | OutOfMemoryError e) {
        Log.later(DEBUG, "renewals get no I/O thread of their own: " + e, null);
      }
    }
    connections = revived(connections);
    return connections;
  }

  private boolean hasManyHandshakes() {
    return tls != null && open.stream().filter(exchange -> !exchange.isSent()).count() > UNSENT_MAX;
  }

  /**
   * Replaces connections whose thread has died, as it does when the heap is full. Their exchanges
   * end at their time limits.
   */
  private TransportConnections revived(TransportConnections old) {
    Throwable failure = old.failure();
    if (failure == null) {
      return old;
    }
    old.close();
    Log.later(WARNING, "the client's I/O thread has ended, and is started again", failure);
    return new TransportConnections(tls, threads);
  }

  void cancelAll() {
    open.forEach(TransportExchange::cancel);
  }

  void close() {
    synchronized (this) {
      isClosed = true;
      connections.close();
      if (ofRenewals != null) {
        ofRenewals.close();
      }
    }
    cancelAll();
  }
}
