package lockstead;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.util.HashMap;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Flow;
import java.util.concurrent.LinkedBlockingQueue;
import org.jspecify.annotations.Nullable;

/**
 * One connection of a watch, read as server-sent events. It reads a line only when one is asked
 * for.
 */
final class EventStream implements Flow.Subscriber<String> {
  /** A node sends a sign of life every 5 s. */
  private static final long SILENCE_MS_MAX = 15_000;

  private final Node node;
  private final long openMsMax;

  /** Lines, the subscription once the stream is open, and a reply at its end. */
  private final BlockingQueue<Object> inbox = new LinkedBlockingQueue<>();

  private final Map<String, String> fields = new HashMap<>();
  private @Nullable CompletableFuture<Reply> response;
  private Flow.@Nullable Subscription subscription;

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

  private EventStream(Node node, long openMsMax) {
    this.node = node;
    this.openMsMax = openMsMax;
  }

  static EventStream open(Cluster cluster, Node node, Request request, long openMsMax) {
    EventStream stream = new EventStream(node, openMsMax);
    stream.response = cluster.stream(node, request, stream);
    stream.response.whenComplete(
        (reply, cancelled) ->
            stream.inbox.add(reply != null ? reply : stream.failure("it was closed")));
    return stream;
  }

  /** An interrupt loses nothing. A block that the end of the stream cuts off is dropped. */
  Block next() throws InterruptedException, Ended {
    while (true) {
      Object item = inbox.poll(subscription == null ? openMsMax : SILENCE_MS_MAX, MILLISECONDS);
      if (item == null || item instanceof Reply) {
        throw new Ended(item instanceof Reply reply ? reply : failure("it is silent"));
      }
      if (item instanceof Flow.Subscription opened) {
        subscription = opened;
      }
      Objects.requireNonNull(subscription).request(1);
      if (item instanceof String line && line.isEmpty()) {
        return endBlock();
      } else if (item instanceof String line) {
        String[] parts = line.split(":", 2);
        String value = parts.length > 1 ? parts[1].strip() : "";
        fields.merge(parts[0], value, (before, more) -> before + "\n" + more);
      }
    }
  }

  private Block endBlock() throws Ended {
    Json data = Json.parse(fields.getOrDefault("data", "{}").getBytes(UTF_8));
    Block block =
        new Block(
            fields.getOrDefault("event", ""),
            fields.getOrDefault("id", ""),
            data == null ? Json.EMPTY : data);
    fields.clear();
    if (block.kind().equals("end")) {
      throw new Ended(failure(Text.plain(block.data().object("error").string("message"))));
    }
    if (data == null) {
      throw new Ended(failure("an event is no JSON object"));
    }
    return block;
  }

  private Reply failure(String message) {
    return Reply.failure(node, 0, Reply.Kind.UNKNOWN, message);
  }

  /** Any thread may call it. */
  void close() {
    Objects.requireNonNull(response).cancel(false);
  }

  @Override
  public void onSubscribe(Flow.Subscription opened) {
    inbox.add(opened);
  }

  @Override
  public void onNext(String line) {
    inbox.add(line);
  }

  @Override
  public void onError(Throwable error) {
    inbox.add(failure("the connection has failed"));
  }

  @Override
  public void onComplete() {
    inbox.add(failure("the stream has ended"));
  }
}
