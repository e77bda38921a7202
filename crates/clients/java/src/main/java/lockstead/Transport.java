package lockstead;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import javax.net.ssl.SSLContext;
import org.jspecify.annotations.Nullable;

/** The exchanges that a client has open, and the connections that they use. */
final class Transport {
  /** The longest that a node takes to respond, besides a request's wait. */
  static final long RESPONSE_MS_MAX = 6_000;

  final Credentials credentials;
  final Threads threads;

  private final @Nullable SSLContext tls;
  private final Set<Exchange> open = ConcurrentHashMap.newKeySet();
  private Connections connections;
  private boolean isClosed;

  Transport(Credentials credentials, Threads threads) {
    this.credentials = credentials;
    this.threads = threads;
    tls = credentials.tls();
    connections = new Connections(tls, threads);
  }

  /** With a {@code stream}, that gets the body of a 200, and the exchange lasts as long. */
  Exchange send(Exchange.Route route, Request request, @Nullable EventStream stream) {
    Exchange exchange = new Exchange(this, route, request, stream);
    open.add(exchange);
    exchange.start();
    return exchange;
  }

  void forget(Exchange ended) {
    open.remove(ended);
  }

  /**
   * Replaces the connections if their thread has died, as it does when the heap is full. Their
   * exchanges end at their time limits.
   */
  synchronized Connections connections() {
    if (isClosed) {
      throw new IllegalStateException("the client is closed");
    }
    Throwable failure = connections.failure();
    if (failure != null) {
      connections.close();
      connections = new Connections(tls, threads);
      Log.warn("the client's I/O thread had ended, and was started again", failure);
    }
    return connections;
  }

  void cancelAll() {
    open.forEach(Exchange::cancel);
  }

  void close() {
    synchronized (this) {
      isClosed = true;
      connections.close();
    }
    cancelAll();
  }
}
