import static java.util.concurrent.TimeUnit.SECONDS;

import java.time.Duration;
import java.util.concurrent.CountDownLatch;
import lockstead.Guard;
import lockstead.LockOptions;
import lockstead.LocksteadClient;

/** Keeps its heap full for longer than the TTL of one lock, but not of another. */
class FullHeap {
  private static Object[] cache;

  public static void main(String[] arguments) throws InterruptedException {
    var client = LocksteadClient.create();
    Guard lasting = client.lock("lasting", LockOptions.defaults().ttl(Duration.ofSeconds(40)));
    Guard brief = client.lock("brief", LockOptions.defaults().ttl(Duration.ofSeconds(2)));
    CountDownLatch told = new CountDownLatch(1);
    brief.onLost(loss -> told.countDown());

    fillHeap(SECONDS.toNanos(3));

    // Asking the guard would report its loss. It is still held only if renewals have found memory.
    if (!told.await(10, SECONDS) && !brief.isHeld()) {
      throw new AssertionError("onLost has not run");
    }
    Duration left = lasting.validFor();
    while (lasting.isHeld() && lasting.validFor().compareTo(left) <= 0) {
      left = lasting.validFor();
      Thread.sleep(100);
    }
    lasting.close(); // It throws if no renewal has come.
  }

  private static void fillHeap(long forNs) {
    for (long endNs = System.nanoTime() + forNs; System.nanoTime() < endNs; ) {
      try {
        cache = new Object[] {cache, new byte[100]};
      } catch (OutOfMemoryError full) {
        // The loop goes on, and takes what other threads free.
      }
    }
    cache = null;
  }
}
