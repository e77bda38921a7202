import static java.util.concurrent.TimeUnit.SECONDS;

import java.time.Duration;
import java.time.ZoneId;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.locks.ReentrantLock;
import lockstead.FencedLock;
import lockstead.Guard;
import lockstead.LockOptions;
import lockstead.LocksteadClient;
import lockstead.NotHolderException;
import lockstead.internal.AdapterAccess;

/** Closes its client in a shutdown hook, and only then lets its work finish, as Spring does. */
class Shutdown {
  private static final LockOptions BRIEF = LockOptions.defaults().ttl(Duration.ofSeconds(5));

  public static void main(String[] arguments) {
    Runtime.getRuntime().addShutdownHook(new Thread(Shutdown::hook));
  }

  /** An exception in a hook would not change the exit code. */
  private static void hook() {
    try {
      closeBeforeTheWorkEnds();
    } catch (Throwable failure) {
      failure.printStackTrace();
      Runtime.getRuntime().halt(1);
    }
  }

  private static void closeBeforeTheWorkEnds() throws InterruptedException {
    var client = LocksteadClient.create();
    var yearly = BRIEF.schedule("0 3 1 1 *").zone(ZoneId.of("UTC"));
    Guard job = client.lock("shutdown/job", yearly);
    Guard looping = client.lock("shutdown/looping", yearly);
    Guard listening = client.lock("shutdown/listening", yearly);
    Guard kept = client.lock("shutdown/kept", BRIEF.keep(Duration.ofHours(1)));
    Guard plain = client.lock("shutdown/plain", BRIEF);
    CountDownLatch told = new CountDownLatch(1);
    listening.onLost(loss -> told.countDown());
    FencedLock lock = client.reentrantLock("shutdown/lock", BRIEF);
    lock.lock();
    // This guard is never closed, and must not keep the JVM from exiting.
    client.lock("shutdown/open", BRIEF);
    AdapterAccess.get().candidate(client, "shutdown/leader", BRIEF, new ReentrantLock()).lock();

    client.close();

    Thread.interrupted(); // A leader is interrupted when it loses its lock.
    expect(told.await(0, SECONDS), "onLost has run");
    expect(!looping.isHeld() && !plain.isHeld(), "the guards report a loss");
    expect(kept.lostReason().isPresent(), "the loss has a reason");
    expect(!lock.isHeldByCurrentThread(), "the lock reports a loss");

    var other = LocksteadClient.create();
    // The election's lock was taken last. So once that has expired, the others have been renewed.
    other.lock("shutdown/leader", BRIEF.waitUpTo(Duration.ofSeconds(60))).close();
    for (String name : new String[] {"shutdown/job", "shutdown/lock", "shutdown/open"}) {
      expect(!other.get(name).holders().isEmpty(), name + " is still held");
    }

    job.done();
    lock.unlock();
    expect(other.getJob("shutdown/job").orElseThrow().lastSuccess().isPresent(), "a success");
    expect(other.get("shutdown/lock").holders().isEmpty(), "the lock is released");
    plain.done();

    for (Guard stopped : new Guard[] {looping, listening, kept}) {
      String name = stopped.name();
      expect(!other.get(name).holders().isEmpty(), name + " is still held");
      try {
        stopped.done();
        expect(false, name + " may have stopped early, and is no success");
      } catch (NotHolderException expected) {
        expect(other.get(name).holders().isEmpty(), name + " is released");
        expect(other.getJob(name).flatMap(it -> it.lastSuccess()).isEmpty(), "no success");
      }
    }
  }

  private static void expect(boolean isTrue, String what) {
    if (!isTrue) {
      throw new AssertionError("expected: " + what);
    }
  }
}
