import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertAll;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.params.ParameterizedClass;
import org.junit.jupiter.params.provider.EnumSource;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.client.RedisException;
import org.redisson.config.Config;
import org.redisson.config.Protocol;

/** Redisson's RLock. */
@ParameterizedClass
@EnumSource(Protocol.class)
final class RedissonTest extends LockCases {
    private final Config config = new Config();

    RedissonTest(Protocol protocol) {
        config.setProtocol(protocol).useSingleServer().setAddress("redis://" + Cluster.HOST + ":" + Cluster.PORT);
    }

    private RedissonClient client() {
        RedissonClient client = Redisson.create(config);
        afterTheCase(client::shutdown);
        return client;
    }

    @Override
    Mutex connect(String lock) {
        return new Standard(client().getLock(lock));
    }

    @Test
    void lockIsReentrantAndKeepsItsFence() throws Exception {
        RLock lock = client().getLock(name);
        lock.lock();
        long fence = Cluster.fence(name);
        assertTrue(lock.tryLock());
        assertEquals(2, lock.getHoldCount());
        assertEquals(fence, Cluster.fence(name));

        lock.unlock();
        assertEquals(1, lock.getHoldCount());
        assertEquals(fence, Cluster.fence(name));
        assertTrue(lock.isHeldByCurrentThread());

        lock.unlock();
        assertEquals(0, lock.getHoldCount());
        assertFalse(lock.isHeldByCurrentThread());
        assertFalse(lock.isLocked());
        assertFalse(Cluster.list("").contains(name), "neither the lock nor its latch is listed");
    }

    @Test
    void strangerCanOnlyUnlockByForce() throws Exception {
        RLock own = client().getLock(name);
        RLock foreign = client().getLock(name);
        own.lock();
        assertTrue(foreign.isLocked());
        assertFalse(foreign.isHeldByCurrentThread());
        assertFalse(foreign.tryLock(200, MILLISECONDS));
        assertThrows(IllegalMonitorStateException.class, foreign::unlock);
        assertTrue(own.isHeldByCurrentThread());

        assertTrue(foreign.forceUnlock());
        assertFalse(foreign.forceUnlock());
        assertThrows(IllegalMonitorStateException.class, own::unlock);
    }

    @Test
    void lockWithLeaseTimeExpires() throws Exception {
        RLock first = client().getLock(name);
        RLock second = client().getLock(name);
        first.lock(1, SECONDS);
        assertTrue(second.tryLock(10, SECONDS));
        assertThrows(IllegalMonitorStateException.class, first::unlock);
        assertTrue(second.remainTimeToLive() > 1_000);
        second.unlock();
    }

    @Test
    void multiLockTakesAllOrNone() {
        RedissonClient client = client();
        RLock free = client.getLock(name + "-free");
        RLock both = client.getMultiLock(free, client.getLock(name));
        RLock foreign = client().getLock(name);
        foreign.lock();
        assertFalse(both.tryLock());
        assertFalse(free.isLocked());
        foreign.unlock();
        assertTrue(both.tryLock());
        both.unlock();
    }

    /** The watchdog renews 100 locks in one script, and the hot ones among them change all the time. */
    @Test
    void watchdogKeepsManyLocksBesideHotOnes() throws Exception {
        Duration timeout = Duration.ofSeconds(3);
        config.setLockWatchdogTimeout(timeout.toMillis());
        RedissonClient client = client();
        List<RLock> kept = IntStream.range(0, 250).mapToObj(i -> client.getLock(name + "-" + i)).toList();
        kept.forEach(RLock::lock);

        long endNanos = System.nanoTime() + 2 * timeout.toNanos();
        List<Background<Void>> threads = IntStream.range(0, 8)
                .mapToObj(i -> Background.start(() -> reenterUntil(endNanos, client.getLock(name + "-hot" + i % 6))))
                .toList();
        for (Background<Void> thread : threads) {
            thread.result().get();
        }
        // This throws for a lock that has expired.
        kept.forEach(RLock::unlock);
    }

    private static Void reenterUntil(long endNanos, RLock lock) {
        while (System.nanoTime() < endNanos) {
            lock.lock();
            lock.lock();
            lock.unlock();
            lock.unlock();
        }
        return null;
    }

    @Test
    void otherObjectsFailAtTheirFirstCall() throws Exception {
        RedissonClient client = client();
        assertAll(
                refused("fair lock", client.getFairLock(name)::tryLock),
                refused("read lock", client.getReadWriteLock(name).readLock()::tryLock),
                refused("write lock", client.getReadWriteLock(name).writeLock()::tryLock),
                refused("fenced lock", client.getFencedLock(name)::tryLockAndGetToken),
                refused("semaphore", () -> client.getSemaphore(name).trySetPermits(2)),
                refused("semaphore with leases", () -> client.getPermitExpirableSemaphore(name).trySetPermits(2)),
                refused("countdown latch", () -> client.getCountDownLatch(name).trySetCount(2)));
        assertFalse(Cluster.list("").contains(name), "nothing is left behind");
    }

    private static Executable refused(String object, Executable call) {
        return () -> {
            String message = assertThrows(RedisException.class, call, object).getMessage();
            assertTrue(message.matches("(?s).*(REFUSED|ERR unknown command).*"), object + ": " + message);
        };
    }
}
