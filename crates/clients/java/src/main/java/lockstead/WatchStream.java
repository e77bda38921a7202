package lockstead;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.util.HashMap;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.apache.hc.core5.http.nio.CapacityChannel;
import org.jspecify.annotations.Nullable;

/**
 * One connection of a watch, read as server-sent events. It reads only a little ahead of its
 * caller.
 */
final class WatchStream implements TransportMessages.Stream {
  /** A node sends a sign of life every 5 s. */
  private static final long SILENCE_MS_MAX = 15_000;

  private static final int READ_AHEAD_BYTES = 64 << 10;
  private static final Set<String> FIELDS = Set.of("event", "id", "data");

  final TransportEndpoint node;
  private final long openMsMax;

  /** Bytes, a channel whenever the connection pauses, and a reply at the end. */
  private final BlockingQueue<Object> inbox = new LinkedBlockingQueue<>();

  private final Map<String, StringBuilder> fields = new HashMap<>();
  private final ByteArrayOutputStream line = new ByteArrayOutputStream();
  private ByteBuffer unread = ByteBuffer.allocate(0);
  private byte lastByte;
  private int blockBytes;
  private boolean isOpen;
  private @Nullable TransportExchange exchange;

  /** The lines up to an empty one. A field that is missing is empty. */
  record Block(String kind, String id, Json data) {}

  /** The end of the stream. */
  @SuppressWarnings("serial") // It never leaves the watch.
  static final class Ended extends Exception {
    final Reply reply;

    Ended(Reply reply) {
      this.reply = reply;
    }
  }

  private WatchStream(TransportEndpoint node, long openMsMax) {
    this.node = node;
    this.openMsMax = openMsMax;
  }

  static WatchStream open(
      RetryNodes cluster, TransportEndpoint node, Request request, long openMsMax) {
    WatchStream stream = new WatchStream(node, openMsMax);
    stream.exchange = cluster.stream(node, request, stream);
    stream.exchange.reply.thenAccept(stream.inbox::add);
    return stream;
  }

  @Override
  public void add(ByteBuffer bytes) {
    inbox.add(bytes);
  }

  @Override
  public void resumeOnceRead(CapacityChannel paused) {
    inbox.add(paused);
  }

  /** An interrupt loses nothing. A block that the end of the stream cuts off is dropped. */
  Block next() throws InterruptedException, Ended {
    if (Thread.interrupted()) {
      throw new InterruptedException();
    }
    for (String text = nextLine(); !text.isEmpty(); text = nextLine()) {
      String[] parts = text.split(":", 2);
      if (parts.length > 1 && FIELDS.contains(parts[0])) {
        fields.computeIfAbsent(parts[0], any -> new StringBuilder()).append(parts[1]).append('\n');
      }
    }
    return endBlock();
  }

  /** A line ends with CR, LF or both. */
  private String nextLine() throws InterruptedException, Ended {
    while (true) {
      while (!unread.hasRemaining()) {
        receive();
      }
      if (++blockBytes > TransportMessages.BODY_BYTES_MAX) {
        throw new Ended(failure("an event is too large"));
      }
      boolean followsReturn = lastByte == '\r';
      lastByte = unread.get();
      if (lastByte == '\r' || (lastByte == '\n' && !followsReturn)) {
        String text = line.toString(UTF_8);
        line.reset();
        return text;
      } else if (lastByte != '\n') {
        line.write(lastByte);
      }
    }
  }

  private void receive() throws InterruptedException, Ended {
    Object item = inbox.poll(isOpen ? SILENCE_MS_MAX : openMsMax, MILLISECONDS);
    if (item instanceof ByteBuffer bytes) {
      isOpen = true;
      unread = bytes;
    } else if (item instanceof CapacityChannel paused) {
      try {
        paused.update(READ_AHEAD_BYTES);
      } catch (IOException | IllegalStateException e) {
        throw new Ended(failure("the connection has failed"));
      }
    } else {
      throw new Ended(item instanceof Reply reply ? reply : failure("it is silent"));
    }
  }

  private String field(String name, String ifMissing) {
    return Objects.toString(fields.get(name), ifMissing).strip();
  }

  private Block endBlock() throws Ended {
    Json data = Json.parse(field("data", "{}").getBytes(UTF_8));
    Block block = new Block(field("event", ""), field("id", ""), data == null ? Json.EMPTY : data);
    fields.clear();
    blockBytes = 0;
    if (block.kind().equals("end")) {
      throw new Ended(failure(Text.plain(block.data().object("error").string("message"))));
    }
    if (data == null) {
      throw new Ended(failure("an event is no JSON object"));
    }
    return block;
  }

  private Reply failure(String message) {
    return Reply.failure(node.url, 0, Reply.Kind.UNKNOWN, message);
  }

  /** Any thread may call it. */
  void close() {
    Objects.requireNonNull(exchange).cancel();
  }
}
