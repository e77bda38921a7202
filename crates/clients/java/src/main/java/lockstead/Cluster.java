package lockstead;

import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Flow;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;
import org.jspecify.annotations.Nullable;

/**
 * The nodes of one cluster, and the order in which to ask them.
 *
 * <ol>
 *   <li>The first cluster that responds is the client's for good.
 *   <li>An address that only the cluster has named gets no token or key before its {@code /livez}
 *       has shown that cluster's ID.
 * </ol>
 */
final class Cluster {
  private static final long LOOKUP_PAUSE_MS = 10_000;

  final long timeoutMs;
  final Threads threads = new Threads();

  private final List<Node> endpoints;
  private final Credentials credentials;
  private final Transport transport;
  private final AtomicReference<@Nullable String> id = new AtomicReference<>();
  private final AtomicLong nextProbeAtMs = new AtomicLong();
  private final AtomicLong nextResolveAtMs = new AtomicLong();
  private volatile String leaderUrl = "";
  private volatile @Nullable Node namedLeader;
  private volatile @Nullable Node lastAnswered;
  private volatile long roundTripMs;

  Cluster(List<Node> endpoints, Credentials credentials, long timeoutMs) {
    this.endpoints = endpoints;
    this.credentials = credentials;
    this.timeoutMs = timeoutMs;
    transport = new Transport(credentials, threads);
    resolveNames();
  }

  /** The addresses that the user gave, with the further addresses of their host names. */
  List<Node> endpoints() {
    List<Node> nodes = new ArrayList<>(endpoints);
    endpoints.forEach(endpoint -> nodes.addAll(endpoint.alternatives));
    return nodes;
  }

  /** All addresses, the most promising first. */
  List<Node> nodes() {
    List<Node> nodes = endpoints();
    Node named = namedLeader;
    if (named != null) {
      nodes.add(named);
    }
    // The ranks are read once, because other threads change them.
    Map<Node, Long> ranks = new HashMap<>();
    nodes.forEach(node -> ranks.put(node, rankOf(node)));
    nodes.sort(Comparator.comparingLong(node -> ranks.getOrDefault(node, 0L)));
    return nodes;
  }

  /**
   * Puts a node last. It is preferred again only once a response says so, however late the next
   * call comes.
   */
  void passOver(Node node) {
    node.noteTrouble();
    if (node.url.equals(leaderUrl)) {
      leaderUrl = "";
    }
    if (node.equals(lastAnswered)) {
      lastAnswered = null;
    }
  }

  /** Of the other nodes, the one whose last trouble is the longest ago comes first. */
  private long rankOf(Node node) {
    if (node.isTroubled()) {
      return node.troubledUntilMs;
    }
    return node.url.equals(leaderUrl) ? -2 : node.equals(lastAnswered) ? -1 : node.troubledUntilMs;
  }

  boolean hasAnswered() {
    return id.get() != null;
  }

  /** About how long a request without a wait takes. */
  long roundTripMs() {
    return roundTripMs;
  }

  /** Sends one request, and learns from its outcome. Cancel the future to close the connection. */
  CompletableFuture<Reply> send(Node node, Request request, long timeoutMs) {
    Transport.Route route =
        new Transport.Route(node, Objects.requireNonNullElse(id.get(), ""), this::noteHeaders);
    CompletableFuture<Reply> reply = transport.send(route, request, timeoutMs, null);
    CompletableFuture<Reply> noted =
        reply.handle(
            (outcome, cancelled) ->
                cancelled != null
                    ? Reply.failure(node, 0, Reply.Kind.UNKNOWN, "the request was given up")
                    : note(request, outcome));
    noted.whenComplete((outcome, cancelled) -> reply.cancel(false));
    return noted;
  }

  /** Opens a stream at whichever cluster the node belongs to. */
  CompletableFuture<Reply> stream(Node node, Request request, Flow.Subscriber<String> lines) {
    return transport.send(
        new Transport.Route(node, "", (cluster, leader) -> true), request, Clock.FOREVER_MS, lines);
  }

  private Reply note(Request request, Reply reply) {
    Node node = reply.node();
    long nowMs = Clock.nowMs();
    node.isForeign = reply.is("wrong_cluster");
    if (reply.isDefinite()) {
      node.troubledUntilMs = 0;
      lastAnswered = node;
      if (request.waitMs() == 0) {
        roundTripMs = (3 * roundTripMs + nowMs - reply.sentMs()) / 4;
      }
      return reply;
    }
    node.noteTrouble();
    resolveNames();
    if (reply.is("overloaded")) {
      long pauseMs = Math.min(reply.body().number("retry_after_ms"), Transport.RESPONSE_MS_MAX);
      node.busyUntilMs = nowMs + (long) (pauseMs * ThreadLocalRandom.current().nextDouble(1, 1.5));
    }
    if (node.equals(namedLeader) && (node.isForeign || reply.kind() == Reply.Kind.STRANGER)) {
      namedLeader = null;
    }
    return reply;
  }

  private boolean noteHeaders(String cluster, String leader) {
    id.compareAndSet(null, cluster);
    if (!cluster.equals(id.get())) {
      return false;
    }
    leaderUrl = leader;
    if (!leader.isEmpty()
        && credentials.mayUseOtherAddresses()
        && !isKnown(leader)
        && isDue(nextProbeAtMs)) {
      Node.parse(leader)
          .filter(node -> node.isHttps() == endpoints.get(0).isHttps())
          .ifPresent(node -> probe(node, cluster));
    }
    return true;
  }

  private boolean isKnown(String url) {
    Node named = namedLeader;
    return (named != null && named.url.equals(url))
        || endpoints().stream().anyMatch(node -> node.url.equals(url));
  }

  private void probe(Node node, String cluster) {
    Transport.Route route = new Transport.Route(node, "", (shown, leader) -> shown.equals(cluster));
    threads.run(
        () ->
            transport
                .send(route, Request.LIVEZ, Transport.RESPONSE_MS_MAX, null)
                .thenAccept(
                    reply -> {
                      if (reply.isSuccess()) {
                        namedLeader = node;
                      }
                    }));
  }

  private void resolveNames() {
    if (credentials.mayUseOtherAddresses() && isDue(nextResolveAtMs)) {
      endpoints.stream()
          .filter(node -> node.hasHostName)
          .forEach(node -> threads.run(node::resolve));
    }
  }

  /** True for one caller, and then not again for a while. */
  private static boolean isDue(AtomicLong nextAtMs) {
    long atMs = nextAtMs.get();
    long nowMs = Clock.nowMs();
    return nowMs >= atMs && nextAtMs.compareAndSet(atMs, nowMs + LOOKUP_PAUSE_MS);
  }

  boolean isClosed() {
    return transport.isClosed();
  }

  void checkOpen() {
    if (isClosed()) {
      throw new IllegalStateException("the client is closed");
    }
  }

  /** Ends all calls. The threads are closed apart, once the locks were told. */
  void close() {
    transport.close();
  }
}
