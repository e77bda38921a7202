package shop;

import java.time.Duration;
import lockstead.Event;
import lockstead.LockOptions;
import lockstead.LocksteadClient;
import lockstead.WatchOptions;

/** An application that uses a client, and closes it. */
public class Shop {
  public static void main(String[] arguments) throws InterruptedException {
    try (var client = LocksteadClient.create();
        var watch = client.watch("shop", WatchOptions.defaults().renewals())) {
      var lock = client.reentrantLock("shop", LockOptions.defaults().ttl(Duration.ofSeconds(8)));
      lock.lock();
      Event event;
      do {
        event = watch.next();
      } while (event.type() != Event.Type.RENEWED && lock.isHeldByCurrentThread());
      lock.unlock();

      // The client compares the terms of two guards with one owner.
      var owned = LockOptions.defaults().owner("shop");
      try (var _ = client.lock("shop/owned", owned)) {
        client.lock("shop/owned", owned).close();
      }
    }
  }
}
