package lockstead;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.net.ConnectException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpConnectTimeoutException;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse;
import java.net.http.HttpResponse.BodySubscriber;
import java.net.http.HttpResponse.BodySubscribers;
import java.net.http.HttpResponse.ResponseInfo;
import java.nio.channels.UnresolvedAddressException;
import java.security.cert.CertificateException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Flow;
import java.util.concurrent.Future;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLParameters;
import org.jspecify.annotations.Nullable;

/**
 * HTTP on {@link HttpClient}: one request to one node, without retries.
 *
 * <p>Responses are parsed in HttpClient's selector thread, which then wakes the caller. So nothing
 * that follows the returned futures may block.
 */
final class Transport {
  /** The longest that a node takes to respond, besides a request's wait. */
  static final long RESPONSE_MS_MAX = 6_000;

  private final Credentials credentials;
  private final Threads threads;
  private final HttpClient http;
  private final List<Thread> selectors = new ArrayList<>();
  private final Set<Exchange> open = ConcurrentHashMap.newKeySet();
  private volatile boolean isClosed;

  /** The headers {@code lockstead-cluster} and {@code lockstead-leader} of a response go here. */
  interface Listener {
    /** Returns whether the cluster is the right one. */
    boolean accept(String cluster, String leader);
  }

  /** The way to send a request. {@code cluster} is empty if any will do. */
  record Route(Node node, String cluster, Listener listener) {}

  Transport(Credentials credentials, Threads threads) {
    this.credentials = credentials;
    this.threads = threads;
    SSLParameters tls = new SSLParameters();
    // A system property can switch off HttpClient's own check of the host name, but not this one.
    tls.setEndpointIdentificationAlgorithm("HTTPS");
    HttpClient.Builder builder =
        HttpClient.newBuilder()
            .version(HttpClient.Version.HTTP_1_1)
            .proxy(HttpClient.Builder.NO_PROXY)
            .connectTimeout(Duration.ofMillis(RESPONSE_MS_MAX))
            .sslContext(credentials.tls())
            .sslParameters(tls)
            .executor(Runnable::run);
    http = build(builder, selectors);
  }

  /**
   * Java 17's HttpClient has no close(), but it closes all connections and ends when its selector
   * thread is interrupted. That thread joins the group of the thread that builds the client, so a
   * group of our own finds it.
   */
  @SuppressWarnings("removal") // Before Java 19, only a daemon group is freed with its last thread.
  private static HttpClient build(HttpClient.Builder builder, List<Thread> selectors) {
    ThreadGroup group = new ThreadGroup("lockstead-http");
    if (Runtime.version().feature() < 19) {
      group.setDaemon(true);
    }
    CompletableFuture<HttpClient> built =
        CompletableFuture.supplyAsync(
            builder::build,
            task -> {
              Thread thread = new Thread(group, task, "lockstead-start");
              thread.start();
              Threads.join(thread, Clock.FOREVER_MS);
            });
    Thread[] found = new Thread[8];
    selectors.addAll(Arrays.asList(found).subList(0, group.enumerate(found)));
    return built.join();
  }

  /**
   * Sends a request. The future never fails. Whoever completes or cancels it first closes the
   * connection.
   *
   * @param lines gets the body of a 200 line by line, and the future then completes when that ends
   */
  CompletableFuture<Reply> send(
      Route route, Request request, long timeoutMs, Flow.@Nullable Subscriber<String> lines) {
    CompletableFuture<Reply> reply = new CompletableFuture<>();
    Exchange exchange = new Exchange(route, request, reply, lines);
    open.add(exchange);
    Future<?> timer =
        threads.after(
            timeoutMs,
            () ->
                exchange.fail(Reply.Kind.UNKNOWN, "no response within " + Text.length(timeoutMs)));
    reply.whenComplete(
        (result, cancelled) -> {
          open.remove(exchange);
          timer.cancel(false);
        });
    if (isClosed) {
      reply.cancel(false);
    } else if (route.node().hasHostName) {
      threads.run(exchange::start); // HttpClient resolves the name in the thread that sends.
    } else {
      exchange.start();
    }
    return reply;
  }

  boolean isClosed() {
    return isClosed;
  }

  /** Cancels all requests, and closes all connections. */
  void close() {
    isClosed = true;
    open.forEach(exchange -> exchange.reply.cancel(false));
    if (http instanceof AutoCloseable) { // Java 21 and later
      try {
        HttpClient.class.getMethod("shutdownNow").invoke(http);
      } catch (ReflectiveOperationException e) {
        Log.warn("can't shut down the HttpClient", e);
      }
    }
    selectors.forEach(Thread::interrupt);
    selectors.forEach(thread -> Threads.join(thread, Clock.nowMs() + RESPONSE_MS_MAX));
  }

  private final class Exchange {
    private final Route route;
    private final Request request;
    private final CompletableFuture<Reply> reply;
    private final Flow.@Nullable Subscriber<String> lines;
    private final long sentMs = Clock.nowMs();
    private final String key;
    private volatile boolean isRead;

    Exchange(
        Route route,
        Request request,
        CompletableFuture<Reply> reply,
        Flow.@Nullable Subscriber<String> lines) {
      this.route = route;
      this.request = request;
      this.reply = reply;
      this.lines = lines;
      key = request.equals(Request.LIVEZ) ? "" : credentials.key();
    }

    void start() {
      if (reply.isDone()) {
        return;
      }
      try {
        CompletableFuture<HttpResponse<Boolean>> response =
            http.sendAsync(encode(), this::subscriberFor);
        response.whenComplete(
            (ignored, error) -> {
              if (error != null && !reply.isDone()) {
                fail(error);
              }
            });
        // HttpClient would complete `response` in the common pool, which the application may block,
        // or with two cores in a new thread. cancel(false) saves that, and keeps the connection.
        reply.whenComplete((result, cancelled) -> response.cancel(!isRead));
      } catch (RuntimeException e) {
        fail(e);
      }
    }

    private HttpRequest encode() {
      HttpRequest.Builder builder =
          HttpRequest.newBuilder(URI.create(route.node().url + request.path()));
      if (!route.cluster().isEmpty()) {
        builder.header("lockstead-cluster", route.cluster());
      }
      if (!key.isEmpty()) {
        builder.header("authorization", "Bearer " + key);
      }
      if (!request.body().isEmpty()) {
        builder
            .header("content-type", "application/json")
            .POST(BodyPublishers.ofByteArray(Json.encode(request.body())));
      }
      return builder.build();
    }

    private BodySubscriber<Boolean> subscriberFor(ResponseInfo head) {
      if (lines != null
          && head.statusCode() == 200
          && head.headers().firstValue("lockstead-cluster").isPresent()) {
        return BodySubscribers.fromLineSubscriber(
            lines, ended -> fail(Reply.Kind.UNKNOWN, "the stream has ended"), UTF_8, null);
      }
      return BodySubscribers.mapping(
          BodySubscribers.ofByteArray(),
          bytes -> {
            isRead = true;
            return reply.complete(
                decode(head, Objects.requireNonNullElse(Json.parse(bytes), Json.EMPTY)));
          });
    }

    @SuppressWarnings("ReferenceEquality") // Only a body that is no JSON object is EMPTY itself.
    private Reply decode(ResponseInfo head, Json body) {
      Node node = route.node();
      int status = head.statusCode();
      String cluster = head.headers().firstValue("lockstead-cluster").orElse("");
      Reply decoded = Reply.of(node, sentMs, request, status, body);
      if (cluster.isEmpty() || body == Json.EMPTY) {
        // Some proxies drop the headers of errors. Only a node says these.
        boolean isOfNode =
            decoded.isDefinite()
                && List.of("held", "not_holder", "not_held").contains(decoded.code());
        Reply.Kind kind = status >= 500 ? Reply.Kind.UNKNOWN : Reply.Kind.STRANGER;
        return isOfNode
            ? decoded
            : Reply.failure(
                node, sentMs, kind, "HTTP " + status + ", but not from a node that is ready");
      }
      if (!route
          .listener()
          .accept(cluster, head.headers().firstValue("lockstead-leader").orElse(""))) {
        return new Reply(
            node,
            sentMs,
            Reply.Kind.LOCAL_REFUSAL,
            Json.of("code", "wrong_cluster"),
            node.url + " belongs to another cluster");
      }
      if (status == 401 && credentials.replace(key)) {
        return Reply.failure(
            node, sentMs, Reply.Kind.BUSY, "the key was refused, and its file has a new one");
      }
      return decoded;
    }

    private void fail(Throwable error) {
      Reply.Kind kind = Reply.Kind.UNKNOWN;
      String message = "the connection has failed";
      // The JDK tells the wrong schemes apart only by its texts. Those are never shown, because
      // they may quote a response.
      for (Throwable cause = error; cause != null; cause = cause.getCause()) {
        String text = String.valueOf(cause.getMessage());
        if (cause instanceof CertificateException) {
          fail(
              Reply.Kind.MISCONFIGURED,
              "its certificate is not trusted: is LOCKSTEAD_CA right? " + Text.plain(text));
        } else if (cause instanceof SSLException && text.contains("plaintext connection")) {
          fail(Reply.Kind.MISCONFIGURED, "it doesn't speak TLS: try http://");
        } else if (text.contains("\u0015\u0003")) { // the start of a TLS alert
          fail(Reply.Kind.MISCONFIGURED, "it doesn't speak HTTP: try https://");
        } else if (cause instanceof UnresolvedAddressException) {
          message = "its host name is unknown";
        } else if (cause instanceof ConnectException
            || cause instanceof HttpConnectTimeoutException) {
          kind = Reply.Kind.UNREACHABLE;
          message = "can't connect";
        } else if (kind == Reply.Kind.UNKNOWN) {
          message = "the connection has failed with " + cause.getClass().getSimpleName();
        }
      }
      fail(kind, message);
    }

    boolean fail(Reply.Kind kind, String message) {
      return reply.complete(Reply.failure(route.node(), sentMs, kind, message));
    }
  }
}
