import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Deque;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.Lock;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** The cases that every library must pass. A subclass says how its library takes a lock. */
@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
abstract class LockCases {
    /** For libraries without a default. No library's default is shorter. */
    static final Duration TTL = Duration.ofSeconds(30);
    /** Far below the TTL, so a lost message or a lock that was left behind exceeds it. */
    private static final Duration PAUSE_MAX = Duration.ofSeconds(10);

    private static final int CONTENDERS = 4;
    /** The turns that the contenders take before the failover, and again after it. */
    private static final int TURNS = 40;

    /** A lock that no other case uses. */
    final String name = UUID.randomUUID().toString();

    private final Deque<AutoCloseable> clients = new ArrayDeque<>();

    /** One client's view of a lock. */
    interface Mutex {
        boolean tryLock();

        void unlock();

        default void lock() throws InterruptedException {
            while (!tryLock()) {
                Thread.sleep(10);
            }
        }
    }

    /** A library's own {@link Lock}, which also does the waiting. */
    record Standard(Lock inner) implements Mutex {
        @Override
        public boolean tryLock() {
            return inner.tryLock();
        }

        @Override
        public void unlock() {
            inner.unlock();
        }

        @Override
        public void lock() {
            inner.lock();
        }
    }

    /** A job in a thread of its own. */
    record Background<T>(Thread thread, FutureTask<T> result) {
        static <T> Background<T> start(Callable<T> job) {
            FutureTask<T> result = new FutureTask<>(job);
            Thread thread = new Thread(result);
            thread.setDaemon(true);
            thread.start();
            return new Background<>(thread, result);
        }

        /** Whether the thread is parked by a lock's class, and so waits for its turn and not for a reply. */
        boolean waitsForLock() {
            return thread.getState() == Thread.State.TIMED_WAITING
                    && Arrays.stream(thread.getStackTrace())
                            .filter(frame -> frame.getModuleName() == null)
                            .limit(1)
                            .anyMatch(frame -> frame.getClassName().contains("Lock"));
        }

        /** Waits for a condition, and fails at once if the job ends first. */
        void runsUntil(Callable<Boolean> condition) throws Exception {
            while (!condition.call()) {
                if (result.isDone()) {
                    fail("the job has ended early, with " + result.get());
                }
                thread.join(5);
            }
        }
    }

    /** The lock of this name in a new client, which shares nothing with the others. */
    abstract Mutex connect(String lock);

    /** The name that Lockstead sees. */
    String keyOf(String lock) {
        return lock;
    }

    final void afterTheCase(AutoCloseable close) {
        clients.push(close);
    }

    @AfterEach
    @Timeout(60)
    final void closeClients() throws Exception {
        for (AutoCloseable client : clients) {
            client.close();
        }
    }

    @Test
    final void lockExcludesOthersUntilItIsReleased() {
        Mutex first = connect(name);
        Mutex second = connect(name);
        assertTrue(first.tryLock());
        assertFalse(second.tryLock());
        first.unlock();
        assertTrue(second.tryLock());
        second.unlock();
    }

    @Test
    final void waiterIsWokenByTheRelease() throws Exception {
        Mutex holder = connect(name);
        holder.lock();
        Background<?> waiter = startWaiter();
        holder.unlock();
        waiter.result().get(PAUSE_MAX.toSeconds(), SECONDS);
    }

    @Test
    final void nativeHolderExcludesTheLibraryAndItsReleaseWakesIt() throws Exception {
        String token = Cluster.acquire(keyOf(name));
        long nativeFence = Cluster.fence(keyOf(name));
        Mutex mutex = connect(name);
        assertFalse(mutex.tryLock());
        Background<?> waiter = startWaiter();
        Cluster.release(keyOf(name), token);
        waiter.result().get(PAUSE_MAX.toSeconds(), SECONDS);

        assertTrue(mutex.tryLock());
        assertTrue(Cluster.fence(keyOf(name)) > nativeFence);
        mutex.unlock();
    }

    @Test
    final void contendersTakeTurnsWhileTheLeaderIsKilled() throws Exception {
        Mutex kept = connect(name + "-kept");
        Counter counter = new Counter();
        AtomicBoolean isOver = new AtomicBoolean();
        List<Background<Integer>> contenders = new ArrayList<>();
        for (int i = 0; i < CONTENDERS; i++) {
            Mutex mutex = connect(name);
            contenders.add(Background.start(() -> counter.addUntil(isOver, mutex)));
        }
        try {
            counter.awaitTurns(contenders);
            kept.lock();
            Cluster.failOver();
            kept.unlock();
            counter.awaitTurns(contenders);
        } finally {
            isOver.set(true);
        }

        int turns = 0;
        for (Background<Integer> contender : contenders) {
            turns += contender.result().get();
        }
        assertEquals(turns, counter.value.get(), "two clients held the lock at once");
        Duration pause = Duration.ofNanos(counter.pauseMaxNanos.get());
        System.out.printf("%s: %d turns, longest pause %d ms%n", getClass().getName(), turns, pause.toMillis());
        assertTrue(pause.compareTo(PAUSE_MAX) < 0, "nobody got the lock for " + pause);
    }

    private Background<?> startWaiter() throws Exception {
        Mutex mutex = connect(name);
        Background<?> waiter = Background.start(() -> {
            mutex.lock();
            mutex.unlock();
            return null;
        });
        waiter.runsUntil(waiter::waitsForLock);
        return waiter;
    }

    /** A counter that loses an update if two threads add to it at once. */
    private static final class Counter {
        private final AtomicInteger value = new AtomicInteger();
        private final AtomicLong lastTurnNanos = new AtomicLong();
        private final AtomicLong pauseMaxNanos = new AtomicLong();

        /** Returns how often it has added. */
        int addUntil(AtomicBoolean isOver, Mutex mutex) throws InterruptedException {
            int turns = 0;
            for (; !isOver.get(); turns++) {
                mutex.lock();
                int before = value.get();
                long now = System.nanoTime();
                long last = lastTurnNanos.getAndSet(now);
                pauseMaxNanos.accumulateAndGet(before == 0 ? 0 : now - last, Math::max);
                // The work: long enough for a second holder to overlap with it.
                Thread.sleep(10);
                value.set(before + 1);
                mutex.unlock();
            }
            return turns;
        }

        void awaitTurns(List<Background<Integer>> contenders) throws Exception {
            int goal = value.get() + TURNS;
            contenders.get(0).runsUntil(() -> value.get() >= goal);
        }
    }
}
