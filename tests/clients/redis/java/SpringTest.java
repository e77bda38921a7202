import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.ConcurrentModificationException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedClass;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.integration.redis.util.RedisLockRegistry;
import org.springframework.integration.redis.util.RedisLockRegistry.RedisLockType;
import org.springframework.integration.support.locks.DistributedLock;

/** Spring Integration's RedisLockRegistry. */
@ParameterizedClass
@CsvSource({"SPIN_LOCK, LETTUCE", "SPIN_LOCK, JEDIS", "PUB_SUB_LOCK, LETTUCE", "PUB_SUB_LOCK, JEDIS"})
final class SpringTest extends LockCases {
    private final RedisLockType type;
    private final Driver driver;

    SpringTest(RedisLockType type, Driver driver) {
        this.type = type;
        this.driver = driver;
    }

    private RedisLockRegistry registry() {
        RedisLockRegistry registry = new RedisLockRegistry(driver.connect(this), "spring");
        registry.setRedisLockType(type);
        afterTheCase(registry::destroy);
        return registry;
    }

    @Override
    Mutex connect(String lock) {
        return new Standard(registry().obtain(lock));
    }

    @Override
    String keyOf(String lock) {
        return "spring:" + lock;
    }

    /** Spring first tries the commands of Redis 8.4, and falls back to a script by the words of the error. */
    @Test
    void renewalAndReentranceKeepTheFence() throws Exception {
        RedisLockRegistry registry = registry();
        DistributedLock lock = registry.obtain(name);
        lock.lock();
        long fence = Cluster.fence(keyOf(name));
        registry.renewLock(name);
        lock.lock();
        lock.unlock();
        assertEquals(fence, Cluster.fence(keyOf(name)));
        lock.unlock();
        assertThrows(IllegalStateException.class, () -> registry.renewLock(name));
    }

    @Test
    void expiredLockCannotReleaseTheNextHolders() throws Exception {
        DistributedLock first = registry().obtain(name);
        Mutex second = connect(name);
        first.lock(Duration.ofMillis(300));
        // Polls, because Redis announces no expiry.
        while (!second.tryLock()) {
            Thread.sleep(50);
        }
        assertThrows(ConcurrentModificationException.class, first::unlock);
        assertFalse(first.tryLock());
        second.unlock();
        assertTrue(first.tryLock());
        first.unlock();
    }
}
