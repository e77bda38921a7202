package lockstead;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.lang.ref.Reference;
import java.time.Duration;
import java.time.ZoneId;
import java.util.List;
import java.util.Set;
import java.util.concurrent.Executors;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;

/**
 * A client that is closed under running work while the JVM keeps running, as when Tomcat stops an
 * application. Shutdown.java in tests/clients/jvm covers a JVM that exits.
 */
@EnabledIfEnvironmentVariable(named = "LOCKSTEAD_ENDPOINTS", matches = ".+")
class CloseTest extends ClusterTest {
  private static final LockOptions BRIEF = NO_WAIT.ttl(Duration.ofSeconds(4));
  private static final LockOptions YEARLY = NO_WAIT.schedule("0 3 1 1 *").zone(ZoneId.of("UTC"));

  private final Set<Thread> earlierThreads = Thread.getAllStackTraces().keySet();
  private final LocksteadClient closing = LocksteadClient.create();

  @Test
  void aJobThatIsNotToldKeepsItsLockAndSucceeds() throws Exception {
    Guard job = closing.lock(name, YEARLY.ttl(Duration.ofSeconds(4)));
    List<Thread> threads = newThreads();
    closing.close();

    // Nothing renews this later lock. So once it has expired, the job has outlived its own TTL.
    client.acquire(name + "/timer", BRIEF);
    client.lock(name + "/timer", LONG_WAIT).close();
    assertThrows(HeldException.class, () -> client.lock(name, YEARLY));

    job.done();
    assertEquals(job.fence(), client.getJob(name).flatMap(Job::lastSuccess).orElseThrow().fence());
    awaitEnd(threads);
  }

  @Test
  void aJobThatItsInnerLockHasStoppedFailsInAnyThread() throws Exception {
    Guard job = closing.lock(name, YEARLY);
    Guard inner = closing.lock(name + "/inner", NO_WAIT);
    closing.close();

    assertFalse(inner.isHeld());
    Throwable failure = Background.start(Executors.callable(job::done)).failure();
    assertInstanceOf(NotHolderException.class, failure);
    assertReleasedAsFailed(job);
    assertThrows(NotHolderException.class, inner::close);
  }

  @Test
  void noJobSucceedsAndNoGuardIsKeptOnceAnotherThreadsLockHasToldItsWork() throws Exception {
    Guard leader = Background.start(() -> closing.lock(name + "/leader", NO_WAIT)).task().get();
    leader.onLost(loss -> {});
    Guard job = closing.lock(name, YEARLY);
    Guard kept = closing.lock(name + "/kept", NO_WAIT);
    closing.close();

    assertThrows(NotHolderException.class, leader::close);
    assertThrows(NotHolderException.class, job::done);
    assertReleasedAsFailed(job);
    assertThrows(NotHolderException.class, () -> kept.keep(Duration.ofHours(1)));
    assertEquals(List.of(), client.get(kept.name()).holders());
  }

  @Test
  void aLeaderThatIsToldAndNeverClosesItsGuardIsReplacedAndLeavesNoThread() throws Exception {
    Guard leader = closing.lock(name, BRIEF);
    List<Thread> threads = newThreads();
    closing.close();

    assertFalse(leader.isHeld());
    client.lock(name, NO_WAIT.waitUpTo(Duration.ofSeconds(30))).close();
    awaitEnd(threads);
    Reference.reachabilityFence(leader); // A guard that is garbage-collected frees its lock anyway.
  }

  private void assertReleasedAsFailed(Guard job) throws InterruptedException {
    Job record = client.getJob(job.name()).orElseThrow();
    assertFalse(record.isRunning(), "the lock is released");
    assertTrue(record.lastSuccess().isEmpty(), "there is no success");
    assertEquals(job.fence(), record.lastFailure().orElseThrow().fence());
  }

  /** The threads of the closing client, as long as the other client has made no call. */
  private List<Thread> newThreads() {
    return Thread.getAllStackTraces().keySet().stream()
        .filter(thread -> thread.getName().startsWith("lockstead-"))
        .filter(thread -> !earlierThreads.contains(thread))
        .toList();
  }

  private static void awaitEnd(List<Thread> threads) throws InterruptedException {
    assertFalse(threads.isEmpty());
    for (Thread thread : threads) {
      thread.join();
    }
  }
}
