package lockstead;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Executors;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.stream.Stream;
import lockstead.ClusterTest.Background;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Releases that meet another use of their hold, at a mock that grants the same token each time. */
@Timeout(value = 60, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class UsesTest {
  private static final String RELEASED = "{\"name\":\"a\"}";
  private static final String REFUSED = "{\"error\":{\"code\":\"invalid_token\"}}";

  /** All tests share the registry of the process, so each has its own token and owner. */
  private final String token = UUID.randomUUID().toString();

  private final LockOptions mine = LockOptions.defaults().owner(token);
  private final List<Json> acquires = new CopyOnWriteArrayList<>();
  private final List<Json> releases = new CopyOnWriteArrayList<>();
  private final CompletableFuture<Void> isReached = new CompletableFuture<>();
  private final CompletableFuture<Void> mayRespond = new CompletableFuture<>();

  private volatile Consumer<Json> beforeGrant = _ -> {};
  private volatile Function<Json, String> onRelease = _ -> RELEASED;
  private HttpServer server;
  private LocksteadClient client;

  @BeforeEach
  void start() throws IOException {
    server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0, "/", this::respond);
    server.setExecutor(Executors.newVirtualThreadPerTaskExecutor());
    server.start();
    client = connect(Duration.ofMinutes(1));
  }

  @AfterEach
  void stop() {
    mayRespond.complete(null);
    client.close();
    server.stop(0);
  }

  private LocksteadClient connect(Duration timeout) {
    String endpoint = "127.0.0.1:" + server.getAddress().getPort();
    return LocksteadClient.builder().endpoints(endpoint).timeout(timeout).build();
  }

  private void respond(HttpExchange exchange) throws IOException {
    Json request = Json.parse(exchange.getRequestBody().readAllBytes());
    String body =
        switch (exchange.getRequestURI().getPath()) {
          case "/v1/locks/acquire" -> grant(request);
          case "/v1/locks/release" -> {
            releases.add(request);
            yield onRelease.apply(request);
          }
          default -> "{}";
        };
    exchange.getResponseHeaders().set("lockstead-cluster", "ours");
    exchange.sendResponseHeaders(body.contains("error") ? 409 : 200, body.length());
    exchange.getResponseBody().write(body.getBytes(UTF_8));
    exchange.close();
  }

  private String grant(Json request) {
    acquires.add(request);
    beforeGrant.accept(request);
    Map<String, ?> grant =
        Map.of("name", "a", "token", token, "fence", 1, "ttl_ms", 60_000, "expires_in_ms", 60_000);
    return new String(Json.encode(grant), UTF_8);
  }

  private static String otherUse(String number) {
    return "{\"error\":{\"code\":\"other_use\",\"use_number\":" + number + "}}";
  }

  /** Holds the response back until the test lets it go. */
  private void holdBack() {
    isReached.complete(null);
    mayRespond.join();
  }

  /** Copies of one request have the same ID. */
  private long acquireCount() {
    return acquires.stream().map(request -> request.string("request_id")).distinct().count();
  }

  private Background<Object> startARelease() {
    onRelease =
        _ -> {
          holdBack();
          return REFUSED;
        };
    var release = Background.start(Executors.callable(() -> client.release("a", token)));
    isReached.join();
    return release;
  }

  @ParameterizedTest
  @ValueSource(strings = {"done", "failed"})
  void theRepeatHasTheNumberAndTheResult(String result) throws Exception {
    onRelease =
        request ->
            switch (request.get("use_number")) {
              case null -> otherUse("7");
              case Integer number when number == 7 -> otherUse("0");
              default -> RELEASED;
            };
    try (Guard run = client.lock("a", LockOptions.defaults().schedule("0 0 1 1 *"))) {
      if (result.equals("done")) {
        run.done();
      }
    }
    assertEquals(0, releases.getLast().get("use_number"));
    assertTrue(releases.stream().allMatch(request -> request.string("result").equals(result)));
  }

  @Test
  void aGrantThatHasCrossedAFailedReleaseLeavesALaterUseAlone() throws Exception {
    beforeGrant =
        request -> {
          if (request.string("request_id").equals(acquires.getFirst().string("request_id"))) {
            holdBack();
          }
        };
    Background<Grant> crossing = Background.start(() -> client.acquire("a", mine));
    isReached.join();
    onRelease = _ -> REFUSED;
    assertThrows(RefusedException.class, () -> client.release("a", token));
    releases.clear();
    Guard later = client.lock("a", mine);

    mayRespond.complete(null);

    assertEquals(token, crossing.task().get().token());
    assertEquals(3, acquireCount());
    assertEquals(List.of(), releases);
    assertTrue(later.isHeld());
  }

  @Test
  void aGrantThatCrossesAReleaseWaitsForItsEndAndAsksAgain() throws Exception {
    Background<Object> release = startARelease();
    Background<Guard> crossing = Background.start(() -> client.lock("a", mine));
    while (!crossing.task().isDone() && !isAwaitingARelease(crossing.thread())) {
      Thread.yield();
    }
    assertEquals(1, acquireCount());

    mayRespond.complete(null);

    assertInstanceOf(RefusedException.class, release.failure());
    assertTrue(crossing.task().get().isHeld());
    assertEquals(2, acquireCount());
  }

  private static boolean isAwaitingARelease(Thread thread) {
    return Stream.of(thread.getStackTrace())
        .anyMatch(frame -> frame.getMethodName().equals("awaitRelease"));
  }

  @Test
  void theWaitForACrossedReleaseEndsWithTheTimeOfTheAcquire() {
    startARelease();
    try (LocksteadClient hasty = connect(Duration.ofMillis(300))) {
      String message =
          assertThrows(UnavailableException.class, () -> hasty.lock("a", mine)).getMessage();
      assertTrue(message.contains("a release of the lock has used up the time"), message);
    }
    assertEquals(1, acquireCount());
  }
}
