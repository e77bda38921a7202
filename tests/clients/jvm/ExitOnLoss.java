import java.time.Duration;
import java.util.concurrent.Semaphore;
import java.util.concurrent.locks.LockSupport;
import java.util.logging.Logger;
import lockstead.Guard;
import lockstead.LockOptions;
import lockstead.LocksteadClient;

/** Exits as soon as its lock is lost. The exit code is 0 only if its slow logger gets to finish. */
class ExitOnLoss {
  private static final Logger LOGGER = Logger.getLogger("lockstead");

  public static void main(String[] arguments) throws InterruptedException {
    LOGGER.setFilter(record -> {
      LockSupport.parkNanos(Duration.ofMillis(30).toNanos());
      if (record.getMessage().contains("was lost")) {
        Runtime.getRuntime().halt(0);
      }
      return true;
    });
    var client = LocksteadClient.create();
    Guard guard = client.lock("exit", LockOptions.defaults().ttl(Duration.ofSeconds(8)));
    // While the client starts the later callbacks, the first one has time to begin the exit.
    for (int count = 0; count < 100; count++) {
      guard.onLost(loss -> System.exit(1));
    }
    client.breakLock("exit", guard.fence(), "a test", true);
    new Semaphore(0).acquire();
  }
}
