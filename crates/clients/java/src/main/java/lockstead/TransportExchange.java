package lockstead;

import java.net.InetAddress;
import java.security.cert.CertificateException;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import java.util.regex.Pattern;
import javax.net.ssl.SSLException;
import lockstead.TransportPool.Connection;
import org.apache.hc.core5.http.MessageConstraintException;
import org.apache.hc.core5.http.nio.command.RequestExecutionCommand;
import org.apache.hc.core5.reactor.Command;
import org.apache.hc.core5.reactor.IOSession;
import org.jspecify.annotations.Nullable;

/**
 * One request to one node, without retries.
 *
 * <ol>
 *   <li>It has no timer. Its sender watches the time, so that no call hangs if a thread of the
 *       client dies.
 *   <li>Unless its response was read whole, its end closes its connection. That withdraws a request
 *       that waits.
 * </ol>
 */
final class TransportExchange implements TransportConnections.Receiver {
  /** HttpCore's quote of a status line that begins with control characters. */
  private static final Pattern TLS_ALERT = Pattern.compile("<(\\[0x\\p{XDigit}+]){3}");

  final Route route;
  final Request request;
  final long sentMs = Clock.nowMs();

  /**
   * It never fails. It mostly completes in the I/O thread, so nothing that follows it may block.
   */
  final CompletableFuture<Reply> reply = new CompletableFuture<>();

  private final Transport transport;
  private final String key;
  private final TransportMessages messages;
  private final AtomicReference<@Nullable Connection> connection = new AtomicReference<>();
  private volatile @Nullable TransportConnections connections;
  private volatile @Nullable Future<?> connecting;
  private volatile boolean hasSparedDescriptor;

  /** The headers {@code lockstead-cluster} and {@code lockstead-leader} of a response go here. */
  interface Listener {
    /** Returns whether the cluster is the right one. */
    boolean accept(String cluster, String leader);
  }

  /**
   * The way to send a request.
   *
   * @param cluster empty if any will do
   * @param observer sees the reply before the sender does, unless the exchange is cancelled
   */
  record Route(
      TransportEndpoint node, String cluster, Listener listener, Consumer<Reply> observer) {
    static Route toAnyCluster(TransportEndpoint node, Listener listener) {
      return new Route(node, "", listener, reply -> {});
    }
  }

  TransportExchange(
      Transport transport,
      Route route,
      Request request,
      TransportMessages.@Nullable Stream stream) {
    this.transport = transport;
    this.route = route;
    this.request = request;
    key = request.path().equals(Request.LIVEZ.path()) ? "" : transport.credentials.key();
    messages = new TransportMessages(this, key, stream);
  }

  TransportEndpoint node() {
    return route.node();
  }

  /** Whether it waits for a lock at its node, so that its silence says nothing. */
  boolean isWaiting() {
    return request.waitMs() > 0 && messages.isSent();
  }

  boolean isSent() {
    return messages.isSent();
  }

  private boolean takesTurns() {
    return request.rank().isInCrowd() && node().isHttps();
  }

  void leaveHandshakes() {
    if (takesTurns()) {
      node().handshakes.leave(this, transport.threads);
    }
  }

  void start() {
    if (reply.isDone()) {
      return;
    }
    try {
      TransportConnections current = transport.connectionsFor(request);
      connections = current;
      Connection idle = current.idle.take(node(), request.rank());
      if (idle != null) {
        sendOn(idle);
      } else if (!takesTurns() || node().handshakes.enter(this)) {
        node().host.lookUp(transport.threads).thenRun(() -> connect(current));
      }
    } catch (RuntimeException e) {
      fail(e);
    }
  }

  private void connect(TransportConnections current) {
    if (reply.isDone()) {
      return;
    }
    List<InetAddress> addresses = node().host.addresses();
    if (addresses.isEmpty()) {
      fail(Reply.Kind.UNREACHABLE, "its host name is unknown");
    } else if (!current.descriptors.take(request.rank().sparedDescriptors)) {
      fail(Reply.Kind.STARVED, "too many open files for another acquire: raise `ulimit -n`");
    } else {
      int spared = Request.Rank.WAITER_IN_CROWD.sparedDescriptors;
      hasSparedDescriptor = current.descriptors.areShortFor(spared);
      try {
        connecting = current.open(node(), addresses.get(0), this);
      } catch (RuntimeException e) {
        cannotConnect(e);
      }
      closeIfEnded();
    }
  }

  @Override
  public void connected(IOSession session) {
    sendOn(new Connection(session, hasSparedDescriptor));
  }

  @Override
  public void cannotConnect(Exception cause) {
    fail(
        Reply.Kind.UNREACHABLE, "can't connect: " + Text.plain(String.valueOf(cause.getMessage())));
  }

  private void sendOn(Connection given) {
    connection.set(given);
    if (!closeIfEnded()) {
      given.session().enqueue(new RequestExecutionCommand(messages, null), Command.Priority.NORMAL);
    }
  }

  /** Leaves the connection to the next request. */
  void keepConnection() {
    Connection used = connection.getAndSet(null);
    if (used != null) {
      Objects.requireNonNull(connections).idle.put(node(), used);
    }
  }

  /**
   * Takes in that a response is overdue. A firewall may have forgotten the older connections to the
   * node too.
   */
  void noteSilence() {
    node().noteTrouble();
    closeOlderConnections();
  }

  private void closeOlderConnections() {
    TransportConnections used = connections;
    // A wait for a look-up or for a turn says nothing about the other connections.
    if (used != null && (isSent() || connecting != null)) {
      used.idle.closeOlder(node(), sentMs);
    }
  }

  /** Ends it if it has taken this long. Returns whether it has ended, now or before. */
  boolean endAfter(long limitMs) {
    if (!reply.isDone() && Clock.nowMs() - sentMs >= limitMs) {
      closeOlderConnections();
      fail(Reply.Kind.UNKNOWN, "no response within " + Text.length(limitMs));
    }
    return reply.isDone();
  }

  /** Any thread may call it, at any time. */
  void cancel() {
    boolean wasOpen = reply.complete(failure(Reply.Kind.UNKNOWN, "the request was given up"));
    closeIfEnded();
    if (wasOpen && !isWaiting() && !messages.hasHead()) {
      closeOlderConnections();
    }
  }

  void receive(TransportMessages.Response response) {
    end(decode(response));
  }

  private Reply decode(TransportMessages.Response response) {
    int status = response.status();
    Json body = Objects.requireNonNullElse(response.body(), Json.EMPTY);
    Reply decoded = Reply.of(node().url, sentMs, request, status, body);
    if (response.cluster().isEmpty() || response.body() == null) {
      // Some proxies drop the headers of errors. Only a node says these.
      boolean isOfNode =
          decoded.isDefinite()
              && List.of("held", "not_holder", "not_held", "other_use").contains(decoded.code());
      Reply.Kind kind = status >= 500 ? Reply.Kind.UNKNOWN : Reply.Kind.STRANGER;
      return isOfNode
          ? decoded
          : failure(kind, "HTTP " + status + ", but not from a node that is ready");
    }
    if (!route.listener().accept(response.cluster(), response.leader())) {
      return new Reply(
          node().url,
          sentMs,
          Reply.Kind.LOCAL_REFUSAL,
          Json.of("code", "wrong_cluster"),
          node().url + " belongs to another cluster");
    }
    if (status == 401 && transport.credentials.replace(key)) {
      return failure(Reply.Kind.BUSY, "the key was refused, and its file has a new one");
    }
    return decoded;
  }

  void fail(Exception error) {
    // The libraries tell the wrong schemes apart only by their texts. Those are never shown,
    // because they may quote a response.
    for (Throwable cause = error; cause != null; cause = cause.getCause()) {
      String text = String.valueOf(cause.getMessage());
      if (cause instanceof CertificateException) {
        fail(
            Reply.Kind.MISCONFIGURED,
            "its certificate is not trusted: is LOCKSTEAD_CA right? " + Text.plain(text));
      } else if (cause instanceof SSLException && text.contains("plaintext connection")) {
        fail(Reply.Kind.MISCONFIGURED, "it doesn't speak TLS: try http://");
      } else if (TLS_ALERT.matcher(text).find()) {
        fail(Reply.Kind.MISCONFIGURED, "it doesn't speak HTTP: try https://");
      } else if (cause instanceof MessageConstraintException) {
        fail(Reply.Kind.UNKNOWN, "the response is too large");
      }
    }
    fail(Reply.Kind.UNKNOWN, "the connection has failed with " + error.getClass().getSimpleName());
  }

  void fail(Reply.Kind kind, String message) {
    end(failure(kind, message));
  }

  private Reply failure(Reply.Kind kind, String message) {
    return Reply.failure(node().url, sentMs, kind, message);
  }

  /** The first outcome counts. */
  private void end(Reply outcome) {
    if (!reply.isDone()) {
      route.observer().accept(outcome);
      reply.complete(outcome);
    }
    closeIfEnded();
  }

  private boolean closeIfEnded() {
    if (!reply.isDone()) {
      return false;
    }
    transport.forget(this);
    leaveHandshakes();
    Future<?> begun = connecting;
    if (begun != null) {
      begun.cancel(false);
    }
    Connection used = connection.getAndSet(null);
    if (used != null) {
      used.close();
    }
    return true;
  }
}
