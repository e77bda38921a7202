package lockstead;

import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicBoolean;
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
final class RetryNodes {
  private static final long LOOKUP_PAUSE_MS = 10_000;

  final long timeoutMs;
  final Threads threads = new Threads();

  private final List<TransportEndpoint> endpoints;
  private final TransportCredentials credentials;
  private final Transport transport;
  private final AtomicReference<@Nullable String> id = new AtomicReference<>();
  private final AtomicLong nextProbeAtMs = new AtomicLong();
  private final AtomicLong nextResolveAtMs = new AtomicLong();
  private final AtomicBoolean isShutDown = new AtomicBoolean();
  private volatile String leaderUrl = "";
  private volatile @Nullable TransportEndpoint namedLeader;
  private volatile @Nullable TransportEndpoint lastAnswered;
  private volatile long roundTripMs;
  private volatile boolean isClosed;
  private volatile boolean isClosedInShutdown;

  RetryNodes(List<TransportEndpoint> endpoints, TransportCredentials credentials, long timeoutMs) {
    this.endpoints = endpoints;
    this.credentials = credentials;
    this.timeoutMs = timeoutMs;
    transport = new Transport(credentials, threads);
    resolveNames();
  }

  /** The addresses that the user gave, with the further addresses of their host names. */
  List<TransportEndpoint> endpoints() {
    List<TransportEndpoint> nodes = new ArrayList<>(endpoints);
    endpoints.forEach(endpoint -> nodes.addAll(endpoint.alternatives));
    return nodes;
  }

  /** All addresses, the most promising first. */
  List<TransportEndpoint> nodes() {
    List<TransportEndpoint> nodes = endpoints();
    TransportEndpoint named = namedLeader;
    if (named != null) {
      nodes.add(named);
    }
    // The ranks are read once, because other threads change them.
    Map<TransportEndpoint, Long> ranks = new HashMap<>();
    nodes.forEach(node -> ranks.put(node, rankOf(node)));
    nodes.sort(Comparator.comparingLong(node -> ranks.getOrDefault(node, 0L)));
    return nodes;
  }

  /**
   * Puts a node last. It is preferred again only once a response says so, however late the next
   * call comes.
   */
  void passOver(TransportEndpoint node) {
    node.noteTrouble();
    if (node.url.equals(leaderUrl)) {
      leaderUrl = "";
    }
    if (node.equals(lastAnswered)) {
      lastAnswered = null;
    }
  }

  /** Of the other nodes, the one whose last trouble is the longest ago comes first. */
  private long rankOf(TransportEndpoint node) {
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

  /** Sends one request, and learns from its outcome. */
  TransportExchange send(TransportEndpoint node, Request request) {
    resolveNames();
    String cluster = Objects.requireNonNullElse(id.get(), "");
    var route =
        new TransportExchange.Route(
            node, cluster, this::noteHeaders, reply -> note(node, request, reply));
    return transport.send(route, request, null);
  }

  /** Opens a stream at whichever cluster the node belongs to. */
  TransportExchange stream(
      TransportEndpoint node, Request request, TransportMessages.Stream stream) {
    resolveNames();
    return transport.send(
        TransportExchange.Route.toAnyCluster(node, (cluster, leader) -> true), request, stream);
  }

  private void note(TransportEndpoint node, Request request, Reply reply) {
    if (reply.kind() == Reply.Kind.STARVED) {
      return;
    }
    long nowMs = Clock.nowMs();
    node.isForeign = reply.is("wrong_cluster");
    if (reply.isDefinite()) {
      node.troubledUntilMs = 0;
      lastAnswered = node;
      if (request.waitMs() == 0) {
        roundTripMs = (3 * roundTripMs + nowMs - reply.sentMs()) / 4;
      }
      return;
    }
    node.noteTrouble();
    if (reply.is("overloaded")) {
      long pauseMs = Math.min(reply.body().number("retry_after_ms"), Transport.RESPONSE_MS_MAX);
      node.busyUntilMs = nowMs + (long) (pauseMs * ThreadLocalRandom.current().nextDouble(1, 1.5));
    }
    if (node.equals(namedLeader) && (node.isForeign || reply.kind() == Reply.Kind.STRANGER)) {
      namedLeader = null;
    }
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
      TransportEndpoint.parse(leader)
          .filter(node -> node.isHttps() == endpoints.get(0).isHttps())
          .ifPresent(node -> probe(node, cluster));
    }
    return true;
  }

  private boolean isKnown(String url) {
    TransportEndpoint named = namedLeader;
    return (named != null && named.url.equals(url))
        || endpoints().stream().anyMatch(node -> node.url.equals(url));
  }

  private void probe(TransportEndpoint node, String cluster) {
    var route =
        TransportExchange.Route.toAnyCluster(node, (shown, leader) -> shown.equals(cluster));
    TransportExchange probe = transport.send(route, Request.LIVEZ, null);
    probe.reply.thenAccept(reply -> {
      if (reply.isSuccess()) {
        namedLeader = node;
      }
    });
    threads.after(Transport.RESPONSE_MS_MAX, probe::cancel);
  }

  /**
   * All names are looked up ahead of time: after a failover, the client needs a node to which it
   * has never connected.
   */
  private void resolveNames() {
    if (!isDue(nextResolveAtMs)) {
      return;
    }
    for (TransportEndpoint node : endpoints) {
      CompletableFuture<?> known = node.host.lookUp(threads);
      if (credentials.mayUseOtherAddresses()) {
        known.thenRun(node::updateAlternatives);
      }
    }
  }

  /** True for one caller, and then not again for a while. */
  private static boolean isDue(AtomicLong nextAtMs) {
    long atMs = nextAtMs.get();
    long nowMs = Clock.nowMs();
    return nowMs >= atMs && nextAtMs.compareAndSet(atMs, nowMs + LOOKUP_PAUSE_MS);
  }

  boolean isClosed() {
    return isClosed;
  }

  /** Whether the client was closed while the JVM was shutting down. */
  boolean isClosedInShutdown() {
    return isClosedInShutdown;
  }

  boolean isShutDown() {
    return isShutDown.get();
  }

  void checkOpen() {
    if (isClosed()) {
      throw new IllegalStateException("the client is closed");
    }
  }

  /** Ends all calls, except those that outlast the client. */
  void close() {
    isClosedInShutdown = Threads.isJvmShuttingDown();
    isClosed = true;
    transport.cancelAll();
  }

  /** Ends the connections, and waits for the threads. */
  void shutDown() {
    // Two callbacks that both close the client must not wait for each other's threads.
    if (isShutDown.compareAndSet(false, true)) {
      transport.close();
      threads.close();
    }
  }
}
