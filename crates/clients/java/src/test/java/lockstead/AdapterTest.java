package lockstead;

import java.time.Duration;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.function.Predicate;
import java.util.logging.Handler;
import java.util.logging.LogRecord;
import java.util.logging.Logger;
import java.util.logging.StreamHandler;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Timeout;

/**
 * The base of the adapters' tests. Its limit is below the default TTL, so that an expiry can't pass
 * for a release.
 */
@Timeout(value = 20, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
public abstract class AdapterTest {
  protected static final String PREFIX = "java/";
  protected static final Duration HOUR = Duration.ofHours(1);
  protected static final Duration SHORT_TTL = Duration.ofSeconds(2);

  protected final LocksteadClient client = LocksteadClient.create();
  protected final String key = UUID.randomUUID().toString();

  private final Logger logger = Logger.getLogger("lockstead");
  private final BlockingQueue<String> warnings = new LinkedBlockingQueue<>();
  private final Handler handler =
      new StreamHandler() {
        @Override
        public void publish(LogRecord record) {
          warnings.add(record.getMessage());
        }
      };

  @BeforeEach
  protected void listen() {
    logger.addHandler(handler);
  }

  @AfterEach
  protected void closeClient() {
    logger.removeHandler(handler);
    client.close();
  }

  protected void awaitWarning(String text) throws InterruptedException {
    String warning;
    do {
      warning = warnings.take();
    } while (!warning.contains(key) || !warning.contains(text));
  }

  /** Each look is a round trip, so this needs no pause. */
  protected LockState awaitLock(Predicate<LockState> isReached) throws InterruptedException {
    LockState state;
    do {
      state = client.get(PREFIX + key);
    } while (!isReached.test(state));
    return state;
  }

  protected List<Hold> holders() throws InterruptedException {
    return client.get(PREFIX + key).holders();
  }

  protected void breakLock() throws InterruptedException {
    client.breakLock(PREFIX + key, holders().get(0).fence(), "a test", true);
  }
}
