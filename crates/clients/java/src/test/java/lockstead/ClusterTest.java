package lockstead;

import static org.junit.jupiter.api.Assertions.assertThrows;

import java.time.Duration;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.function.Predicate;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Timeout;

/** The base of the tests that need the node in LOCKSTEAD_ENDPOINTS. */
@Timeout(value = 60, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
abstract class ClusterTest {
  static final LockOptions NO_WAIT = LockOptions.defaults();
  static final LockOptions LONG_WAIT = NO_WAIT.waitUpTo(Duration.ofHours(1));
  static final LockOptions SHORT_TTL = NO_WAIT.ttl(Duration.ofSeconds(2));

  final LocksteadClient client = LocksteadClient.create();
  final String name = "java/" + UUID.randomUUID();

  /** A task in a thread of its own. */
  record Background<T>(Thread thread, FutureTask<T> task) {
    static <T> Background<T> start(Callable<T> work) {
      FutureTask<T> task = new FutureTask<>(work);
      Thread thread = new Thread(task);
      thread.setDaemon(true);
      thread.start();
      return new Background<>(thread, task);
    }

    Throwable failure() {
      return assertThrows(ExecutionException.class, task::get).getCause();
    }
  }

  @AfterEach
  void closeClient() {
    client.close();
  }

  /** Each look is a round trip, so this needs no pause. */
  void awaitState(Predicate<LockState> isReached) throws InterruptedException {
    while (!isReached.test(client.get(name))) {
      Thread.yield();
    }
  }

  void breakLock(String lock, long fence) throws InterruptedException {
    client.breakLock(lock, fence, "a test", true);
  }
}
