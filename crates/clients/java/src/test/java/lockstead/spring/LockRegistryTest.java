package lockstead.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.Stream;
import lockstead.AdapterTest;
import lockstead.FencedLock;
import lockstead.Hold;
import lockstead.LockOptions;
import lockstead.LocksteadClient;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;
import org.springframework.context.ApplicationEventPublisher;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.integration.leader.Context;
import org.springframework.integration.leader.DefaultCandidate;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;
import org.springframework.integration.support.locks.LockRegistry;

@EnabledIfEnvironmentVariable(named = "LOCKSTEAD_ENDPOINTS", matches = ".+")
class LockRegistryTest extends AdapterTest {
  private final LockRegistry<Lock> registry = LocksteadLockRegistry.create(client, PREFIX);
  private final List<LockRegistryLeaderInitiator> initiators = new ArrayList<>();

  private class Member extends DefaultCandidate {
    final BlockingQueue<String> events = new LinkedBlockingQueue<>();

    Member() {
      super("member", key);
    }

    @Override
    public void onGranted(Context context) {
      events.add("granted");
    }

    @Override
    public void onRevoked(Context context) {
      events.add("revoked");
    }
  }

  private LockRegistryLeaderInitiator start(
      LockRegistry<?> locks, Member member, long heartbeatMs) {
    var initiator = new LockRegistryLeaderInitiator(locks, member);
    initiator.setApplicationEventPublisher((ApplicationEventPublisher) event -> {});
    initiator.setHeartBeatMillis(heartbeatMs);
    initiators.add(initiator);
    initiator.start();
    return initiator;
  }

  @AfterEach
  void stopInitiators() throws InterruptedException {
    initiators.forEach(LockRegistryLeaderInitiator::stop);
    ((LocksteadLockRegistry) registry).destroy();
  }

  @Test
  void aKeyNamesAReentrantLockOfTheCluster() throws Exception {
    Hold hold =
        registry.executeLocked(
            key,
            () -> {
              Hold seen = registry.executeLocked(key, () -> holders().get(0));
              assertEquals(seen.fence(), ((FencedLock) registry.obtain(key)).fence());
              return seen;
            });
    assertFalse(hold.labels().containsKey("standby"));
    assertEquals(List.of(), holders());
  }

  @Test
  void wrongKeysAndOptionsAreRefusedAtOnce() {
    assertThrows(IllegalArgumentException.class, () -> registry.obtain(new Object()));
    assertThrows(
        IllegalArgumentException.class,
        () -> LocksteadLockRegistry.create(client, PREFIX, LockOptions.defaults().shared()));
  }

  @Test
  void aCandidateWaitsAsAStandbyAndTakesOverFromALeaderThatYields() throws Exception {
    Member first = new Member();
    Member second = new Member();
    var leader = start(registry, first, 1); // Many heartbeats must not add up to many holds.
    assertEquals("granted", first.events.take());
    start(registry, second, HOUR.toMillis());
    var waiters = awaitLock(state -> !state.waiters().isEmpty()).waiters();
    assertEquals("true", waiters.get(0).labels().get("standby"));

    leader.getContext().yield();
    assertEquals("revoked", first.events.take());
    assertEquals("granted", second.events.take());
  }

  @Test
  void aLossRevokesWithoutAHeartbeatAndTheCandidateTriesAgain() throws Exception {
    Member member = new Member();
    start(
        LocksteadLockRegistry.create(client, PREFIX, LockOptions.defaults().ttl(SHORT_TTL)),
        member,
        HOUR.toMillis());
    assertEquals("granted", member.events.take());
    breakLock();
    assertEquals("revoked", member.events.take());
    assertEquals("granted", member.events.take());
    initiators.get(0).stop();
    assertEquals("revoked", member.events.take());
    assertEquals(List.of(), holders());
  }

  @Test
  void aLossInterruptsOnGrantedButNotOnRevoked() throws Exception {
    Member member =
        new Member() {
          @Override
          public void onGranted(Context context) {
            super.onGranted(context);
            while (!Thread.currentThread().isInterrupted()) {
              LockSupport.park();
            }
          }

          @Override
          public void onRevoked(Context context) {
            events.add(Thread.currentThread().isInterrupted() ? "interrupted" : "revoked");
          }
        };
    start(
        LocksteadLockRegistry.create(client, PREFIX, LockOptions.defaults().ttl(SHORT_TTL)),
        member,
        HOUR.toMillis());
    assertEquals("granted", member.events.take());
    breakLock();
    assertEquals("revoked", member.events.take());
    assertEquals("granted", member.events.take());
  }

  @Test
  void aLeaderThatSeesItsLossAndSwallowsTheInterruptIsStillRevoked() throws Exception {
    Member member =
        new Member() {
          @Override
          public void onGranted(Context context) {
            super.onGranted(context);
            while (!Thread.interrupted()) {
              LockSupport.park();
            }
            events.add("held: " + ((FencedLock) registry.obtain(key)).isHeldByCurrentThread());
          }
        };
    start(
        LocksteadLockRegistry.create(client, PREFIX, LockOptions.defaults().ttl(SHORT_TTL)),
        member,
        HOUR.toMillis());
    assertEquals("granted", member.events.take());
    breakLock();
    assertEquals("held: false", member.events.take());
    assertEquals("revoked", member.events.take());
  }

  @Test
  void aWrapperCanCastACandidatesLockAndTakeItInEveryWay() throws Exception {
    Member member = new Member();
    LockRegistry<Lock> wrapper =
        role -> {
          FencedLock lock = (FencedLock) registry.obtain(role);
          lock.lock();
          assertTrue(lock.tryLock());
          lock.unlock();
          lock.unlock();
          return lock;
        };
    start(wrapper, member, HOUR.toMillis());
    assertEquals("granted", member.events.take());
  }

  @Test
  void theLocksOfOneKeyAreEqual() {
    assertEquals(registry.obtain(key), registry.obtain(key));
    assertEquals(registry.obtain(key).hashCode(), registry.obtain(key).hashCode());
    assertNotEquals(registry.obtain(key), registry.obtain("another"));
  }

  @Test
  void aLockOutlastsTheCloseOfItsClientUntilItIsUnlocked() throws Exception {
    LocksteadClient closing = LocksteadClient.create();
    FencedLock lock = (FencedLock) LocksteadLockRegistry.create(closing, PREFIX).obtain(key);
    lock.lock();
    closing.close();
    assertTrue(lock.isHeldByCurrentThread());
    lock.unlock();
    assertEquals(List.of(), holders());
    assertThrows(IllegalStateException.class, lock::lock);
  }

  @Test
  void aLeaderFreesItsLockBeforeSpringClosesTheClient() throws Exception {
    CountDownLatch isClosed = new CountDownLatch(1);
    Thread closer = Thread.currentThread();
    Member slow =
        new Member() {
          @Override
          public void onGranted(Context context) {
            super.onGranted(context);
            // It lets go only when Spring waits for it, or has finished without a wait.
            while (isClosed.getCount() > 0 && !waitsInRegistry(closer)) {
              Thread.yield();
            }
          }
        };
    try (var spring = new GenericApplicationContext()) {
      spring.registerBean(LocksteadClient.class, LocksteadClient::create);
      spring.registerBean(
          "locks",
          LockRegistry.class,
          () -> LocksteadLockRegistry.create(spring.getBean(LocksteadClient.class), PREFIX),
          bean -> bean.setDependsOn(LocksteadClient.class.getName()));
      spring.registerBean(
          LockRegistryLeaderInitiator.class,
          () -> new LockRegistryLeaderInitiator(spring.getBean(LockRegistry.class), slow));
      spring.refresh();
      assertEquals("granted", slow.events.take());
    }
    isClosed.countDown();
    assertEquals(List.of(), holders());
  }

  private static boolean waitsInRegistry(Thread thread) {
    return Stream.of(thread.getStackTrace())
        .anyMatch(frame -> frame.getClassName().equals(LocksteadLockRegistry.class.getName()));
  }

  @Test
  void aCandidateThatIsRefusedSaysSo() throws Exception {
    start(
        LocksteadLockRegistry.create(
            client, PREFIX, LockOptions.defaults().ttl(Duration.ofDays(400))),
        new Member(),
        1);
    awaitWarning("can't become the leader");
  }
}
