package lockstead;

import java.net.InetAddress;
import java.net.URI;
import java.net.URISyntaxException;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;

/**
 * An address to send requests to, and how it has behaved lately. Times are those of {@link Clock}.
 */
final class TransportEndpoint {
  private static final long TROUBLE_MS = 10_000;

  final URI uri;
  final String url;
  final String pathPrefix;
  final TransportDns host;
  final TransportHandshakes handshakes = new TransportHandshakes();

  /** Other nodes are asked first until then. */
  volatile long troubledUntilMs;

  /** It is overloaded, and has asked to be left alone until then. */
  volatile long busyUntilMs;

  /** Its last response came from another cluster. */
  volatile boolean isForeign;

  /** The further addresses of its host name. Its own connections go to the first. */
  volatile List<TransportEndpoint> alternatives = List.of();

  private TransportEndpoint(String url) throws URISyntaxException {
    this.url = url;
    uri = new URI(url);
    pathPrefix = new URI(uri.toASCIIString()).getRawPath();
    host = new TransportDns(uri.getHost());
  }

  /** Reads a list of endpoints. No error shows one, because it may contain a password. */
  static List<TransportEndpoint> parseAll(String endpoints) {
    Claim.require(
        !endpoints.matches("(?s).*\\beyJ[\\w.-]{32}.*"),
        "endpoints or LOCKSTEAD_ENDPOINTS has a JWT in place of an address: give it as the key");
    Map<String, TransportEndpoint> nodes = new LinkedHashMap<>();
    for (String text : endpoints.split("[,\\s]+", -1)) {
      if (!text.isEmpty()) {
        TransportEndpoint node =
            parse(text)
                .orElseThrow(() ->
                    new IllegalArgumentException(
                        "endpoint "
                            + (nodes.size() + 1)
                            + " is not an address like http://10.0.0.1:7401"
                            + (text.contains("_") ? ": Java allows no _ in a host name" : "")));
        nodes.putIfAbsent(node.url, node);
      }
    }
    Claim.require(
        !nodes.isEmpty(),
        "endpoints or LOCKSTEAD_ENDPOINTS is empty: give an address like http://10.0.0.1:7401");
    long schemes = nodes.values().stream().map(TransportEndpoint::isHttps).distinct().count();
    Claim.require(schemes == 1, "the endpoints must be all https or all http");
    return List.copyOf(nodes.values());
  }

  static Optional<TransportEndpoint> parse(String text) {
    try {
      URI uri = new URI(text.contains("://") ? text : "http://" + text);
      String scheme = String.valueOf(uri.getScheme()).toLowerCase(Locale.ROOT);
      boolean isHttp = scheme.equals("http") || scheme.equals("https");
      if (!isHttp
          || uri.getHost() == null
          || uri.getPort() > 65_535
          || text.contains("?")
          || text.contains("#")) {
        return Optional.empty();
      }
      if (uri.getRawUserInfo() != null) {
        Log.warnOnce("the user and password in an endpoint are ignored");
      }
      return Optional.of(
          new TransportEndpoint(urlOf(scheme, uri.getHost(), uri).replaceFirst("/+$", "")));
    } catch (URISyntaxException e) {
      return Optional.empty();
    }
  }

  private static String urlOf(String scheme, String host, URI rest) {
    return scheme
        + "://"
        + host
        + (rest.getPort() < 0 ? "" : ":" + rest.getPort())
        + rest.getRawPath();
  }

  boolean isHttps() {
    return url.startsWith("https:");
  }

  int port() {
    return uri.getPort() >= 0 ? uri.getPort() : defaultPort();
  }

  String hostHeader() {
    return port() == defaultPort() ? uri.getHost() : uri.getRawAuthority();
  }

  private int defaultPort() {
    return isHttps() ? 443 : 80;
  }

  boolean isTroubled() {
    return troubledUntilMs > Clock.nowMs();
  }

  void noteTrouble() {
    troubledUntilMs = Clock.nowMs() + TROUBLE_MS;
  }

  void updateAlternatives() {
    List<TransportEndpoint> found = new ArrayList<>();
    List<InetAddress> addresses = host.addresses();
    for (int i = 1; i < addresses.size(); i++) {
      String ip = addresses.get(i).getHostAddress();
      String other = urlOf(uri.getScheme(), ip.contains(":") ? "[" + ip + "]" : ip, uri);
      alternatives.stream()
          .filter(node -> node.url.equals(other))
          .findAny()
          .or(() -> parse(other))
          .ifPresent(found::add);
    }
    alternatives = List.copyOf(found);
  }
}
