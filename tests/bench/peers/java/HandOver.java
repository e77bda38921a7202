import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.ArrayList;
import java.util.List;
import java.util.Scanner;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.Lock;
import lockstead.LocksteadClient;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.ExponentialBackoffRetry;

/**
 * Contenders with a thread and a client each, which pass one lock around.
 *
 * <p>The arguments are the system and its addresses. Each line of input has a number of contenders
 * and of seconds. The answer is a line with the hand-overs per second.
 */
public final class HandOver {
  private final AtomicInteger inside = new AtomicInteger();
  private final AtomicLong turns = new AtomicLong();
  private volatile boolean isOver;

  private interface Step {
    void run() throws Exception;
  }

  private record Mutex(Step lock, Step unlock) {}

  public static void main(String[] arguments) throws Exception {
    List<Mutex> mutexes = new ArrayList<>();
    for (Scanner input = new Scanner(System.in, UTF_8); input.hasNextInt(); ) {
      int count = input.nextInt();
      while (mutexes.size() < count) {
        mutexes.add(
            arguments[0].equals("zookeeper") ? curator(arguments[1]) : lockstead(arguments[1]));
      }
      System.out.println(new HandOver().measure(mutexes.subList(0, count), input.nextInt()));
    }
  }

  private static Mutex curator(String addresses) throws InterruptedException {
    CuratorFramework client =
        CuratorFrameworkFactory.builder()
            .connectString(addresses)
            .ensembleTracker(false) // The client stays at the leader, as Lockstead's does.
            .retryPolicy(new ExponentialBackoffRetry(1_000, 3))
            .build();
    client.start();
    client.blockUntilConnected();
    InterProcessMutex mutex = new InterProcessMutex(client, "/contended");
    return new Mutex(mutex::acquire, mutex::release);
  }

  private static Mutex lockstead(String addresses) {
    Lock lock = LocksteadClient.builder().endpoints(addresses).build().reentrantLock("contended");
    return new Mutex(lock::lock, lock::unlock);
  }

  /** The time starts when each contender has had a turn. */
  private double measure(List<Mutex> mutexes, int seconds) throws InterruptedException {
    CountDownLatch hadATurn = new CountDownLatch(mutexes.size());
    List<Thread> threads =
        mutexes.stream().map(mutex -> new Thread(() -> contend(mutex, hadATurn))).toList();
    threads.forEach(Thread::start);
    hadATurn.await();
    long beganNs = System.nanoTime();
    long before = turns.get();
    Thread.sleep(1_000L * seconds);
    double rate = (turns.get() - before) * 1e9 / (System.nanoTime() - beganNs);
    isOver = true;
    for (Thread thread : threads) {
      thread.join();
    }
    return rate;
  }

  private void contend(Mutex mutex, CountDownLatch hadATurn) {
    try {
      takeTurn(mutex);
      hadATurn.countDown();
      while (!isOver) {
        takeTurn(mutex);
      }
    } catch (Exception e) {
      e.printStackTrace();
      System.exit(1);
    }
  }

  private void takeTurn(Mutex mutex) throws Exception {
    mutex.lock().run();
    if (inside.incrementAndGet() != 1) {
      throw new IllegalStateException("the lock has two holders");
    }
    turns.incrementAndGet();
    inside.decrementAndGet();
    mutex.unlock().run();
  }
}
