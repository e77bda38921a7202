import static java.util.concurrent.TimeUnit.SECONDS;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Scanner;
import lockstead.FencedLock;
import lockstead.LockOptions;
import lockstead.LocksteadClient;

/** Java's service for {@code test_waits.py}. Its workers are threads with re-entrant locks. */
final class Service implements Runnable {
  private static final LocksteadClient CLIENT = LocksteadClient.create();
  private static final LockOptions OPTIONS = LockOptions.defaults().ttl(Duration.ofSeconds(300));

  private final List<String> quotedNames;
  private final double workSeconds;
  private final List<Long> fences = new ArrayList<>();

  /** The JDK has no JSON parser, and the test's lines are simple. */
  private Service(String line) {
    quotedNames = List.of(line.substring(line.indexOf('[') + 1, line.indexOf(']')).split(", *"));
    workSeconds = Double.parseDouble(line.replaceAll(".*\"work\":([^,}]+).*", "$1"));
  }

  public static void main(String[] arguments) {
    Scanner input = new Scanner(System.in);
    while (input.hasNextLine()) {
      new Thread(new Service(input.nextLine())).start();
    }
  }

  @Override
  public void run() {
    try {
      nest();
    } catch (InterruptedException e) {
      throw new AssertionError(e);
    }
  }

  private void nest() throws InterruptedException {
    if (fences.size() == quotedNames.size()) {
      Thread.sleep(Math.round(workSeconds * 1_000));
      System.out.println("{\"names\": " + quotedNames + ", \"fences\": " + fences + "}");
      return;
    }
    String name = quotedNames.get(fences.size()).replace("\"", "");
    FencedLock lock = CLIENT.reentrantLock(name, OPTIONS);
    if (!lock.tryLock(300, SECONDS)) {
      throw new AssertionError(name + " is still held");
    }
    try {
      fences.add(lock.fence());
      nest();
    } finally {
      lock.unlock();
    }
  }
}
