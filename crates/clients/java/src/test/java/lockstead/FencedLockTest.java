package lockstead;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.lang.management.ManagementFactory;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;

@EnabledIfEnvironmentVariable(named = "LOCKSTEAD_ENDPOINTS", matches = ".+")
class FencedLockTest extends ClusterTest {
  private int counter;

  @Test
  void aThreadReentersThroughAnyObjectAndOnlyItsLastUnlockReleases() throws Exception {
    FencedLock lock = client.reentrantLock(name);
    lock.lock();
    long fence = lock.fence();
    assertTrue(client.reentrantLock(name).tryLock());
    lock.unlock();
    assertEquals(fence, client.get(name).holders().get(0).fence());
    lock.unlock();
    assertEquals(List.of(), client.get(name).holders());
    assertThrows(IllegalMonitorStateException.class, lock::unlock);
  }

  @Test
  void anotherThreadCanNeitherTakeNorUnlockIt() throws Exception {
    FencedLock lock = client.reentrantLock(name);
    lock.lock();
    assertFalse(Background.start(lock::tryLock).task().get());
    assertFalse(Background.start(() -> lock.tryLock(50, MILLISECONDS)).task().get());
    assertInstanceOf(
        IllegalMonitorStateException.class,
        Background.start(Executors.callable(lock::unlock)).failure());
    lock.unlock();
  }

  @Test
  void onlyItsThreadStatesTheHoldAndOnlyUntilTheUnlock() throws Exception {
    FencedLock lock = client.reentrantLock(name);
    lock.lock();
    String fence = Long.toString(lock.fence());
    assertTrue(List.of(RegistryCallerHolds.ofThisThread().split(",")).contains(fence));
    assertFalse(Background.start(RegistryCallerHolds::ofThisThread).task().get().contains(fence));
    lock.unlock();
    assertFalse(RegistryCallerHolds.ofThisThread().contains(fence));
  }

  @Test
  void threadsExcludeEachOther() throws Exception {
    countUnderLock(Executors.newCachedThreadPool(), 12, 5);
  }

  @Test
  void virtualThreadsWaitWithoutAPlatformThreadEach() throws Exception {
    var threads = ManagementFactory.getThreadMXBean();
    threads.resetPeakThreadCount();
    int before = threads.getThreadCount() + Runtime.getRuntime().availableProcessors();
    countUnderLock(Executors.newVirtualThreadPerTaskExecutor(), 300, 1);
    assertTrue(
        threads.getPeakThreadCount() < before + 50, "threads: " + threads.getPeakThreadCount());
  }

  private void countUnderLock(ExecutorService pool, int threads, int rounds) throws Exception {
    FencedLock lock = client.reentrantLock(name);
    Runnable count =
        () -> {
          for (int i = 0; i < rounds; i++) {
            lock.lock();
            int seen = counter;
            Threads.uninterruptibly(
                () -> client.get(name)); // Time for another thread to interfere.
            counter = seen + 1;
            lock.unlock();
          }
        };
    for (Future<Object> done :
        pool.invokeAll(Collections.nCopies(threads, Executors.callable(count)))) {
      done.get();
    }
    pool.shutdown();
    assertEquals(threads * rounds, counter);
  }

  @Test
  void aLossIsReportedAndKeepsOtherThreadsOutUntilTheLastUnlock() throws Exception {
    FencedLock lock = client.reentrantLock(name, SHORT_TTL);
    lock.lock();
    lock.lock();
    CountDownLatch lost = new CountDownLatch(1);
    lock.onLost(loss -> lost.countDown());
    breakLock(name, lock.fence());
    lost.await();

    assertThrows(NotHolderException.class, lock::fence);
    assertThrows(NotHolderException.class, lock::lock);
    assertFalse(Background.start(() -> lock.tryLock(2_500, MILLISECONDS)).task().get());
    assertEquals(List.of(), client.get(name).holders());
    lock.unlock();
    assertThrows(NotHolderException.class, lock::unlock);
    assertTrue(lock.tryLock());
    lock.unlock();
  }

  private FencedLock lostLock() throws InterruptedException {
    FencedLock lock = client.reentrantLock(name, SHORT_TTL);
    lock.lock();
    CountDownLatch lost = new CountDownLatch(1);
    lock.onLost(loss -> lost.countDown());
    breakLock(name, lock.fence());
    lost.await();
    return client.reentrantLock(name);
  }

  @Test
  void aThreadThatWasToldOfItsLossLocksAfreshAndStillHasItsOldUnlock() throws Exception {
    FencedLock lock = lostLock();
    assertFalse(lock.isHeldByCurrentThread());
    assertTrue(lock.tryLock());
    assertTrue(lock.isHeldByCurrentThread());
    assertEquals(lock.fence(), client.get(name).holders().get(0).fence());
    lock.unlock();
    assertEquals(List.of(), client.get(name).holders());
    assertFalse(lock.isHeldByCurrentThread());
    assertThrows(NotHolderException.class, lock::unlock);
    assertThrows(IllegalMonitorStateException.class, lock::unlock);
  }

  @Test
  void aThreadThatWasToldOfItsLossGetsTimeToStopAndNeverUnlocksItsSuccessor() throws Exception {
    FencedLock lock = lostLock();
    long beforeNs = System.nanoTime();
    assertFalse(lock.isHeldByCurrentThread());
    ExecutorService successor = Executors.newSingleThreadExecutor();
    assertTrue(successor.submit(() -> lock.tryLock(2_100, MILLISECONDS)).get());
    assertTrue(System.nanoTime() - beforeNs > 1.9e9);

    assertThrows(NotHolderException.class, lock::unlock);
    assertFalse(lock.tryLock());
    assertTrue(successor.submit(lock::isHeldByCurrentThread).get());
    successor.submit(lock::unlock).get();
    successor.shutdown();
  }

  @Test
  void aThreadThatWaitsForALostHolderBlocksNoOtherProgram() throws Exception {
    FencedLock lock = client.reentrantLock(name);
    lock.lock();
    Background<Long> waiter = Background.start(() -> fenceOfATurn(lock));
    awaitState(state -> state.waiters().size() == 1);
    breakLock(name, lock.fence());

    Guard other = client.lock(name, LONG_WAIT);
    assertThrows(NotHolderException.class, lock::unlock);
    awaitState(state -> state.waiters().size() == 1);
    other.close();
    assertTrue(waiter.task().get() > other.fence());
  }

  @Test
  void closeEndsTheWaitForALostHolder() throws Exception {
    FencedLock lock = client.reentrantLock(name);
    lock.lock();
    Background<Long> waiter = Background.start(() -> fenceOfATurn(lock));
    awaitState(state -> state.waiters().size() == 1);
    breakLock(name, lock.fence());
    awaitState(state -> state.waiters().isEmpty());
    client.close();
    assertInstanceOf(IllegalStateException.class, waiter.failure());
  }

  @Test
  void theLockOfAThreadThatHasEndedExpires() throws Exception {
    FencedLock lock = client.reentrantLock(name, SHORT_TTL);
    assertTrue(Background.start(lock::tryLock).task().get());
    long abandoned = client.get(name).holders().get(0).fence();
    assertTrue(fenceOfATurn(lock) > abandoned);
  }

  private static long fenceOfATurn(FencedLock lock) {
    lock.lock();
    try {
      return lock.fence();
    } finally {
      lock.unlock();
    }
  }

  @Test
  void anInterruptEndsAnInterruptibleWaitAndLeavesNothingBehind() throws Exception {
    FencedLock lock = client.reentrantLock(name);
    lock.lock();
    Background<Boolean> waiter = Background.start(() -> lock.tryLock(1, TimeUnit.HOURS));
    awaitState(state -> state.waiters().size() == 1);
    waiter.thread().interrupt();
    assertInstanceOf(InterruptedException.class, waiter.failure());
    lock.unlock();
    awaitState(state -> state.holders().isEmpty());
  }

  @Test
  void lockAndUnlockOutlastAnInterruptAndKeepTheFlag() throws Exception {
    FencedLock lock = client.reentrantLock(name);
    lock.lock();
    Background<Boolean> waiter =
        Background.start(() -> {
          lock.lock();
          lock.unlock();
          return Thread.interrupted();
        });
    awaitState(state -> state.waiters().size() == 1);
    waiter.thread().interrupt();
    lock.unlock();
    assertTrue(waiter.task().get());
    assertEquals(List.of(), client.get(name).holders());
  }
}
