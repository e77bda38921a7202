// A program written against the Java client of d2658352. It needs a new cluster at
// LOCKSTEAD_ENDPOINTS.

import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.time.Duration;
import java.time.Instant;
import java.util.Optional;
import java.util.concurrent.locks.Lock;
import lockstead.FencedLock;
import lockstead.Grant;
import lockstead.HeldException;
import lockstead.LockOptions;
import lockstead.LocksteadClient;
import lockstead.shedlock.LocksteadLockProvider;
import lockstead.spring.LocksteadLockRegistry;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import org.springframework.integration.support.locks.LockRegistry;

final class Program {
  private static final String PREFIX = "d2658352/java/";
  private static final String ENDPOINT = System.getenv("LOCKSTEAD_ENDPOINTS").split(",")[0];
  private static final Duration MINUTE = Duration.ofMinutes(1);
  private static final LockOptions PLAIN = LockOptions.defaults().ttl(MINUTE);
  private static final LocksteadClient client = connect();

  public static void main(String[] arguments) throws Exception {
    try (client) {
      pauses(PREFIX + "paused");
      knownLosses(PREFIX + "broken");
      adapters(PREFIX + "adapters/");
    }
  }

  private static LocksteadClient connect() {
    return LocksteadClient.builder().endpoints(ENDPOINT).timeout(Duration.ofSeconds(30)).build();
  }

  private static void check(boolean condition) {
    if (!condition) {
      throw new AssertionError("unexpected result");
    }
  }

  private static void pause(String name) throws Exception {
    String body = "{\"name\": \"" + name + "\", \"reason\": \"the sale is on\"}";
    HttpRequest request =
        HttpRequest.newBuilder(URI.create(ENDPOINT + "/v1/admin/locks/pause"))
            .version(HttpClient.Version.HTTP_1_1)
            .header("content-type", "application/json")
            .POST(HttpRequest.BodyPublishers.ofString(body))
            .build();
    HttpClient http = HttpClient.newHttpClient();
    check(http.send(request, HttpResponse.BodyHandlers.discarding()).statusCode() == 200);
  }

  private static Optional<String> whyPaused(String name) throws Exception {
    try {
      client.acquire(name, PLAIN);
    } catch (HeldException refusal) {
      return refusal.paused();
    }
    throw new AssertionError("expected a refusal");
  }

  /** A refusal tells a paused lock from one that is only held. */
  private static void pauses(String name) throws Exception {
    Grant grant = client.acquire(name, PLAIN);
    check(whyPaused(name).isEmpty());
    pause(name);
    client.release(name, grant.token());
    check(whyPaused(name).equals(Optional.of("the sale is on")));
  }

  /** A thread that was told of a loss locks afresh, without an unlock. */
  private static void knownLosses(String name) throws Exception {
    FencedLock lock = client.reentrantLock(name, PLAIN.ttl(Duration.ofSeconds(8)));
    lock.lock();
    long lostFence = lock.fence();
    client.breakLock(name, lostFence, "it hangs", true);
    while (lock.isHeldByCurrentThread()) {
      Thread.sleep(50);
    }
    lock.lock();
    check(lock.fence() > lostFence);
    lock.unlock();
    check(client.get(name).holders().isEmpty());
  }

  /** The locks of one key are equal, and the adapters' locks outlast their client. */
  private static void adapters(String prefix) throws Exception {
    LocksteadClient closing = connect();
    LockRegistry<Lock> locks = LocksteadLockRegistry.create(closing, prefix);
    Lock ofSpring = locks.obtain("spring");
    check(ofSpring.equals(locks.obtain("spring")) && !ofSpring.equals(locks.obtain("other")));
    check(ofSpring.hashCode() == locks.obtain("spring").hashCode());
    ofSpring.lock();
    LocksteadLockProvider provider = new LocksteadLockProvider(closing, prefix);
    LockConfiguration task = new LockConfiguration(Instant.now(), "task", MINUTE, Duration.ZERO);
    SimpleLock ofShedLock = provider.lock(task).orElseThrow();

    provider.close();
    closing.close();
    check(client.list(prefix).size() == 2);
    ofSpring.unlock();
    ofShedLock.unlock();
    check(client.list(prefix).isEmpty());
  }
}
