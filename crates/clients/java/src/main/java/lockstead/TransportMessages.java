package lockstead;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.util.List;
import java.util.Objects;
import org.apache.hc.core5.http.ContentType;
import org.apache.hc.core5.http.EntityDetails;
import org.apache.hc.core5.http.Header;
import org.apache.hc.core5.http.HttpException;
import org.apache.hc.core5.http.HttpRequest;
import org.apache.hc.core5.http.HttpResponse;
import org.apache.hc.core5.http.MessageConstraintException;
import org.apache.hc.core5.http.impl.BasicEntityDetails;
import org.apache.hc.core5.http.message.BasicHttpRequest;
import org.apache.hc.core5.http.nio.AsyncClientExchangeHandler;
import org.apache.hc.core5.http.nio.CapacityChannel;
import org.apache.hc.core5.http.nio.DataStreamChannel;
import org.apache.hc.core5.http.nio.RequestChannel;
import org.apache.hc.core5.http.protocol.HttpContext;
import org.jspecify.annotations.Nullable;

/**
 * The HTTP request and response of an exchange. HttpCore writes and reads them in the I/O thread.
 */
final class TransportMessages implements AsyncClientExchangeHandler {
  /** Also the limit for one event of a stream. */
  static final int BODY_BYTES_MAX = 32 << 20;

  private static final ContentType JSON = ContentType.create("application/json");

  private final TransportExchange exchange;
  private final String key;
  private final ByteArrayOutputStream body = new ByteArrayOutputStream(0);
  private ByteBuffer unsent = ByteBuffer.allocate(0);
  private @Nullable Stream stream;
  private volatile @Nullable HttpResponse head;
  private volatile boolean isSent;

  /**
   * A whole response. A header that is missing is empty, and {@code body} is null unless it is a
   * JSON object.
   */
  record Response(int status, String cluster, String leader, @Nullable Json body) {}

  /**
   * The reader of a body that has no end. Its first bytes may be none, and show that it is open.
   */
  interface Stream {
    void add(ByteBuffer bytes);

    void resumeOnceRead(CapacityChannel paused);
  }

  TransportMessages(TransportExchange exchange, String key, @Nullable Stream stream) {
    this.exchange = exchange;
    this.key = key;
    this.stream = stream;
  }

  /** Whether the connection was ready, so that the request may have arrived. */
  boolean isSent() {
    return isSent;
  }

  boolean hasHead() {
    return head != null;
  }

  @Override
  public void produceRequest(RequestChannel channel, HttpContext context)
      throws HttpException, IOException {
    isSent = true;
    exchange.leaveHandshakes();
    Request request = exchange.request;
    TransportEndpoint node = exchange.node();
    boolean isGet = request.body().isEmpty();
    HttpRequest message =
        new BasicHttpRequest(isGet ? "GET" : "POST", null, null, node.pathPrefix + request.path());
    message.addHeader("host", node.hostHeader());
    // Some firewalls refuse a request without one.
    message.addHeader("user-agent", "lockstead-java");
    if (!exchange.route.cluster().isEmpty()) {
      message.addHeader("lockstead-cluster", exchange.route.cluster());
    }
    if (!request.holds().isEmpty()) {
      message.addHeader("lockstead-holds", request.holds());
    }
    if (!key.isEmpty()) {
      message.addHeader("authorization", "Bearer " + key);
    }
    if (isGet) {
      channel.sendRequest(message, null, context);
    } else {
      unsent = ByteBuffer.wrap(Json.encode(request.body()));
      channel.sendRequest(message, new BasicEntityDetails(unsent.remaining(), JSON), context);
    }
  }

  @Override
  public int available() {
    return unsent.remaining();
  }

  @Override
  public void produce(DataStreamChannel channel) throws IOException {
    channel.write(unsent);
    if (!unsent.hasRemaining()) {
      channel.endStream();
    }
  }

  @Override
  public void consumeInformation(HttpResponse response, HttpContext context) {}

  @Override
  public void consumeResponse(
      HttpResponse response, @Nullable EntityDetails content, HttpContext context) {
    head = response;
    if (stream != null && response.getCode() == 200 && !header("lockstead-cluster").isEmpty()) {
      stream.add(ByteBuffer.allocate(0));
    } else {
      stream = null;
    }
    if (content == null) {
      streamEnd(null);
    }
  }

  @Override
  public void updateCapacity(CapacityChannel capacity) throws IOException {
    if (stream != null) {
      stream.resumeOnceRead(capacity);
    } else {
      capacity.update(BODY_BYTES_MAX);
    }
  }

  @Override
  public void consume(ByteBuffer source) throws IOException {
    byte[] bytes = new byte[source.remaining()];
    source.get(bytes);
    if (stream != null) {
      stream.add(ByteBuffer.wrap(bytes));
    } else if (body.size() + bytes.length <= BODY_BYTES_MAX) {
      body.writeBytes(bytes);
    } else {
      throw new MessageConstraintException("the body is too large");
    }
  }

  @Override
  public void streamEnd(@Nullable List<? extends Header> trailers) {
    if (stream != null) {
      exchange.fail(Reply.Kind.UNKNOWN, "the stream has ended");
      return;
    }
    if (!unsent.hasRemaining()) {
      exchange.keepConnection();
    }
    int status = Objects.requireNonNull(head).getCode();
    exchange.receive(
        new Response(
            status,
            header("lockstead-cluster"),
            header("lockstead-leader"),
            Json.parse(body.toByteArray())));
  }

  private String header(String name) {
    Header header = Objects.requireNonNull(head).getFirstHeader(name);
    return header == null ? "" : header.getValue();
  }

  @Override
  public void failed(Exception cause) {
    exchange.fail(cause);
  }

  @Override
  public void cancel() {
    exchange.cancel();
  }

  @Override
  public void releaseResources() {}
}
