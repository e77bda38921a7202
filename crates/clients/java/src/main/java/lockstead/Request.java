package lockstead;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.net.URLEncoder;
import java.util.Map;
import java.util.function.Predicate;
import org.jspecify.annotations.Nullable;

/**
 * A request of the HTTP API.
 *
 * @param body empty for a GET; a {@code LongSupplier} in it is read when the request is sent
 * @param isWhole whether a success has the fields that its caller needs; if not, it is no response
 * @param holds the header {@code lockstead-holds}, or empty
 */
record Request(String path, Map<String, ?> body, Predicate<Json> isWhole, Rank rank, String holds) {
  static final Request LIVEZ = get("/livez", json -> true);

  /** The claim of a request to a connection. A crowd is a client's many open acquires. */
  enum Rank {
    RENEWAL(0),
    USUAL(0),
    ACQUIRE_IN_CROWD(8),
    WAITER_IN_CROWD(32);

    /** How many of the last file descriptors it leaves to other requests, and to the program. */
    final int sparedDescriptors;

    Rank(int sparedDescriptors) {
      this.sparedDescriptors = sparedDescriptors;
    }

    boolean isInCrowd() {
      return sparedDescriptors > 0;
    }
  }

  Request(String path, Map<String, ?> body, Predicate<Json> isWhole) {
    this(path, body, isWhole, Rank.USUAL);
  }

  Request(String path, Map<String, ?> body, Predicate<Json> isWhole, Rank rank) {
    this(path, body, isWhole, rank, "");
  }

  /** The query has names and values in turn. */
  static Request get(String path, Predicate<Json> isWhole, String... query) {
    StringBuilder target = new StringBuilder(path);
    for (int i = 0; i < query.length; i += 2) {
      target.append(i == 0 ? '?' : '&').append(query[i]).append('=');
      target.append(URLEncoder.encode(query[i + 1], UTF_8).replace("+", "%20"));
    }
    return new Request(target.toString(), Map.of(), isWhole);
  }

  static Request acquire(Map<String, ?> body, Rank rank, String holds) {
    return new Request(
        "/v1/locks/acquire",
        body,
        json ->
            isLease(json)
                && json.number("fence") > 0
                && !json.string("token").isEmpty()
                && json.has("name"),
        rank,
        holds);
  }

  /** With a TTL of 0, the lock keeps the one that it has. */
  static Request renew(String name, String token, long ttlMs) {
    Map<String, ?> body =
        ttlMs == 0
            ? Map.of("name", name, "token", token)
            : Map.of("name", name, "token", token, "ttl_ms", ttlMs);
    return new Request("/v1/locks/renew", body, Request::isLease, Rank.RENEWAL);
  }

  static Request keep(String name, String token, long lengthMs) {
    return new Request(
        "/v1/locks/renew",
        Map.of("name", name, "token", token, "ttl_ms", lengthMs, "done", true),
        Request::isLease);
  }

  static Request release(String name, String token, @Nullable String result) {
    Map<String, ?> body =
        result == null
            ? Map.of("name", name, "token", token)
            : Map.of("name", name, "token", token, "result", result);
    return new Request("/v1/locks/release", body, json -> json.has("name"));
  }

  static Request job(String name) {
    return get("/v1/jobs/get", json -> json.has("last_start"), "name", name);
  }

  private static boolean isLease(Json json) {
    return json.number("ttl_ms") > 0 && json.get("expires_in_ms") instanceof Number;
  }

  /** How long a node may hold it before it responds. */
  long waitMs() {
    return body.get("wait_ms") instanceof Long waitMs ? waitMs : 0;
  }

  /** Without the body, which has secrets. */
  @Override
  public String toString() {
    return path;
  }
}
