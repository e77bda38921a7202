import static java.util.concurrent.TimeUnit.SECONDS;

import java.time.Duration;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import java.util.logging.Logger;
import lockstead.Guard;
import lockstead.LockOptions;
import lockstead.LocksteadClient;

/** Loses two locks and keeps a third, while each call of its logger hangs for ever. */
class StalledLog {
  private static final Logger LOGGER = Logger.getLogger("lockstead");

  public static void main(String[] arguments) throws InterruptedException {
    Semaphore never = new Semaphore(0);
    CountDownLatch stalled = new CountDownLatch(1);
    LOGGER.setFilter(record -> {
      stalled.countDown();
      never.acquireUninterruptibly();
      return true;
    });
    var client = LocksteadClient.create();
    var options = LockOptions.defaults().ttl(Duration.ofSeconds(8));
    Guard lasting = client.lock("stalled/lasting", options);

    for (String name : new String[] {"stalled/first", "stalled/second"}) {
      Guard doomed = client.lock(name, options);
      CountDownLatch told = new CountDownLatch(1);
      doomed.onLost(loss -> told.countDown());
      client.breakLock(name, doomed.fence(), "a test", true);
      if (!told.await(30, SECONDS) || !stalled.await(30, SECONDS)) {
        throw new AssertionError("the loss of " + name + " was not reported and logged");
      }
    }
    Duration left = lasting.validFor();
    while (lasting.isHeld() && lasting.validFor().compareTo(left) <= 0) {
      left = lasting.validFor();
      Thread.sleep(100);
    }
    lasting.close(); // It throws if no renewal has come.
  }
}
