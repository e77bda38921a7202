package lockstead;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotSame;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.DataInputStream;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import lockstead.ClusterTest.Background;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** The client at a bare socket, which responds without an end, or not at all. */
@Timeout(60)
class ResponsesTest {
  private static final String HEAD = "HTTP/1.1 200 OK\r\nlockstead-cluster: c\r\n";

  @AutoClose private ServerSocket server;
  @AutoClose private LocksteadClient client;

  private void respond(String start, String repeated) throws IOException {
    server = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"));
    client =
        LocksteadClient.builder()
            .endpoints("127.0.0.1:" + server.getLocalPort())
            .timeout(Duration.ofMillis(1))
            .build();
    byte[] more = repeated.repeat(10_000).getBytes(UTF_8);
    Background.start(() -> {
      try (Socket socket = server.accept()) {
        socket.getInputStream().read();
        socket.getOutputStream().write((HEAD + start).getBytes(UTF_8));
        while (true) {
          socket.getOutputStream().write(more);
        }
      }
    });
  }

  @ParameterizedTest
  @ValueSource(strings = {"a long line", "many: headers\r\n", "\r\na long body"})
  void aResponseHasALimit(String repeated) throws Exception {
    respond("", repeated);
    String message = assertThrows(UnavailableException.class, () -> client.get("a")).getMessage();
    assertTrue(message.contains("too large"), message);
  }

  @Test
  void tlsNamesAHostWithoutADot() throws Exception {
    server = new ServerSocket(0, 1, InetAddress.getByName("localhost"));
    client =
        LocksteadClient.builder().endpoints("https://localhost:" + server.getLocalPort()).build();
    Background.start(() -> client.get("a"));
    try (var hello = new DataInputStream(server.accept().getInputStream())) {
      hello.skipNBytes(3);
      assertTrue(
          new String(hello.readNBytes(hello.readUnsignedShort()), UTF_8).contains("localhost"));
    }
  }

  @Test
  void aCrowdBeginsFewHandshakesAndARenewalWaitsForNone() throws Exception {
    server = new ServerSocket(0, 100, InetAddress.getByName("127.0.0.1"));
    TransportEndpoint node =
        TransportEndpoint.parse("https://127.0.0.1:" + server.getLocalPort()).orElseThrow();
    var route = TransportExchange.Route.toAnyCluster(node, (cluster, leader) -> true);
    Request acquire = Request.acquire(Map.of("name", "a"), Request.Rank.ACQUIRE_IN_CROWD, "");
    Request renewal = Request.renew("b", "token", 0);
    Transport transport =
        new Transport(new TransportCredentials(true, null, null, null), new Threads());
    try {
      assertSame(transport.connectionsFor(acquire), transport.connectionsFor(renewal));
      List<TransportExchange> crowd =
          Stream.generate(() -> transport.send(route, acquire, null)).limit(20).toList();
      assertNotSame(transport.connectionsFor(acquire), transport.connectionsFor(renewal));
      assertEquals(crowd.subList(0, 4), crowd.stream().filter(node.handshakes::enter).toList());
      crowd.get(0).reply.cancel(false); // It ends without its clean-up, as with a full heap.
      crowd.get(1).cancel();
      assertEquals(crowd.subList(2, 6), crowd.stream().filter(node.handshakes::enter).toList());
    } finally {
      transport.close();
      transport.threads.close();
    }
  }

  @Test
  void anEventHasALimit() throws Exception {
    respond("\r\n", "data: more");
    Watch watch = client.watch("a", WatchOptions.defaults());
    String message = assertThrows(UnavailableException.class, watch::next).getMessage();
    assertTrue(message.contains("too large"), message);
  }

  @ParameterizedTest
  @ValueSource(strings = {"\n", "\r\n", "\r"})
  void aStreamGoesOnBeyondWhatIsReadAhead(String lineEnd) throws Exception {
    respond(
        "\r\n", "event: state\nid: 1\ndata: {\ndata: \"holds\": []}\n\n".replace("\n", lineEnd));
    Watch watch = client.watch("a", WatchOptions.defaults());
    for (int i = 0; i < 10_000; i++) {
      assertEquals(Event.Type.STATE, watch.next().type());
    }
  }
}
