import java.time.Duration;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import java.util.logging.Logger;
import lockstead.Guard;
import lockstead.LockOptions;
import lockstead.LocksteadClient;

/** Exits after a loss while its logger hangs. The exit code is 1 if its worker goes on for long. */
class StalledExit {
  private static final Logger LOGGER = Logger.getLogger("lockstead");
  private static final Duration WORK = Duration.ofMillis(700);

  public static void main(String[] arguments) throws InterruptedException {
    CountDownLatch stalled = new CountDownLatch(1);
    LOGGER.setFilter(record -> {
      if (record.getMessage().contains("was lost")) {
        stalled.countDown();
        new Semaphore(0).acquireUninterruptibly();
      }
      return true;
    });
    var client = LocksteadClient.create();
    Guard guard = client.lock("stalled/exit", LockOptions.defaults().ttl(Duration.ofSeconds(8)));
    CountDownLatch told = new CountDownLatch(1);
    guard.onLost(loss -> told.countDown());
    client.breakLock("stalled/exit", guard.fence(), "a test", true);
    told.await();
    stalled.await();

    new Thread(() -> System.exit(0)).start();
    Thread.sleep(WORK.toMillis());
    Runtime.getRuntime().halt(1);
  }
}
