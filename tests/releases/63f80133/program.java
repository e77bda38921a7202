// A program that follows the manual of 0.8.0. It needs a new cluster at LOCKSTEAD_ENDPOINTS.

import java.time.Duration;
import lockstead.Guard;
import lockstead.HeldException;
import lockstead.LockOptions;
import lockstead.LocksteadClient;
import lockstead.NotHolderException;

final class Program {
  private interface Call {
    void run() throws Exception;
  }

  public static void main(String[] arguments) throws Exception {
    var plain = LockOptions.defaults();
    var shortTtl = plain.ttl(Duration.ofSeconds(5));
    try (var client = LocksteadClient.create()) {
      // A held lock is refused.
      Guard kept = client.lock("kept", shortTtl);
      checkThrows(HeldException.class, () -> client.lock("kept", plain));

      // A broken lock is lost. A waiter gets it when its TTL is over.
      Guard broken = client.lock("broken", shortTtl);
      client.breakLock("broken", broken.fence(), "test", false);
      try (var waiter = client.lock("broken", plain.waitUpTo(Duration.ofMinutes(1)))) {
        check(waiter.fence() > broken.fence());
      }
      check(!broken.isHeld());
      checkThrows(NotHolderException.class, broken::close);

      // The first lock is older than its TTL by now, so only renewals have kept it.
      check(kept.isHeld());
      kept.close();

      // A released lock is free at once.
      try (var again = client.lock("kept", plain)) {
        check(again.fence() > kept.fence());
      }

      // An owner enters its lock again, and holds it until its last guard ends.
      var owned = plain.owner("web-3");
      try (var outer = client.lock("owned", owned)) {
        try (var inner = client.lock("owned", owned)) {
          check(inner.fence() == outer.fence());
        }
        checkThrows(HeldException.class, () -> client.lock("owned", plain));
      }
      client.lock("owned", plain).close();

      // A job runs once in its period.
      var yearly = plain.schedule("@yearly");
      try (var run = client.lock("job", yearly)) {
        run.done();
      }
      check(checkThrows(HeldException.class, () -> client.lock("job", yearly)).isAlreadyDone());
    }
  }

  private static void check(boolean condition) {
    if (!condition) {
      throw new AssertionError("unexpected result");
    }
  }

  private static <T> T checkThrows(Class<T> expected, Call call) throws Exception {
    try {
      call.run();
    } catch (Exception thrown) {
      if (expected.isInstance(thrown)) {
        return expected.cast(thrown);
      }
      throw thrown;
    }
    throw new AssertionError("expected " + expected);
  }
}
