import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.function.BooleanSupplier;
import lockstead.LockOptions;
import lockstead.LocksteadClient;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.ExponentialBackoffRetry;
import org.redisson.Redisson;
import org.redisson.config.Config;

/** Java's worker. ../../worker.py has the commands. */
final class Worker {
  private record Held(AutoCloseable release, BooleanSupplier isHeld) {}

  private interface Locks {
    Held lock(String name) throws Exception;
  }

  void main(String[] arguments) {
    // The libraries' threads would keep the process alive.
    try {
      serve(
          switch (arguments[0]) {
            case "lockstead" -> lockstead();
            case "redis" -> redisson();
            default -> curator();
          });
      System.exit(0);
    } catch (Throwable e) {
      e.printStackTrace();
      System.exit(1);
    }
  }

  private static Locks lockstead() {
    var client = LocksteadClient.create();
    var options = LockOptions.defaults().waitUpTo(Duration.ofMinutes(1));
    return name -> {
      var guard = client.lock(name, options);
      return new Held(guard, guard::isHeld);
    };
  }

  private static Locks redisson() {
    var config = new Config();
    config.useSingleServer().setAddress("redis://" + System.getenv("ADDRESS")).setTimeout(15_000);
    var client = Redisson.create(config);
    return name -> {
      var lock = client.getLock(name);
      lock.lock();
      return new Held(lock::unlock, lock::isHeldByCurrentThread);
    };
  }

  private static Locks curator() {
    var client =
        CuratorFrameworkFactory.builder()
            .connectString(System.getenv("ADDRESS"))
            .ensembleTracker(false) // The client stays at the leader, as Lockstead's does.
            .retryPolicy(new ExponentialBackoffRetry(1_000, 3))
            .build();
    client.start();
    return name -> {
      var mutex = new InterProcessMutex(client, "/" + name);
      mutex.acquire();
      return new Held(mutex::release, mutex::isOwnedByCurrentThread);
    };
  }

  private static void serve(Locks locks) throws Exception {
    List<Held> kept = new ArrayList<>();
    for (String line = IO.readln(); line != null; line = IO.readln()) {
      String[] words = line.split(" ");
      String answer = "done";
      switch (words[0]) {
        case "cycle" -> {
          for (int left = Integer.parseInt(words[2]); left > 0; left--) {
            locks.lock(words[1]).release().close();
          }
        }
        case "lock" -> {
          int count = Integer.parseInt(words[2]);
          for (int index = 0; index < count; index++) {
            kept.add(locks.lock(words[1] + "-" + index));
          }
        }
        case "unlock" -> {
          while (!kept.isEmpty()) {
            kept.removeLast().release().close();
          }
        }
        default ->
            answer =
                Long.toString(kept.stream().filter(held -> held.isHeld().getAsBoolean()).count());
      }
      IO.println(answer);
    }
  }
}
