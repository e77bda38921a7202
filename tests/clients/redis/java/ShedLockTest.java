import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.time.Instant;
import java.util.Optional;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.provider.redis.spring.RedisLockProvider;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedClass;
import org.junit.jupiter.params.provider.ValueSource;

/** ShedLock's provider for Spring Data Redis. It uses plain commands by default, and scripts with safeUpdate. */
@ParameterizedClass(name = "safeUpdate={0}")
@ValueSource(booleans = {false, true})
final class ShedLockTest extends LockCases {
    private final boolean safeUpdate;

    ShedLockTest(boolean safeUpdate) {
        this.safeUpdate = safeUpdate;
    }

    private LockProvider provider() {
        return new RedisLockProvider.Builder(Driver.LETTUCE.connect(this)).safeUpdate(safeUpdate).build();
    }

    private static LockConfiguration job(String lock, Duration atLeastFor) {
        return new LockConfiguration(Instant.now(), lock, TTL, atLeastFor);
    }

    @Override
    Mutex connect(String lock) {
        LockProvider provider = provider();
        return new Mutex() {
            private Optional<SimpleLock> held = Optional.empty();

            @Override
            public boolean tryLock() {
                held = provider.lock(job(lock, Duration.ZERO));
                return held.isPresent();
            }

            @Override
            public void unlock() {
                held.orElseThrow().unlock();
            }
        };
    }

    @Override
    String keyOf(String lock) {
        return "job-lock:default:" + lock;
    }

    @Test
    void extendedLockStaysForItsLeastTimeAfterTheJob() {
        LockProvider provider = provider();
        SimpleLock held = provider.lock(job(name, Duration.ZERO)).orElseThrow();
        held.extend(TTL.multipliedBy(2), TTL).orElseThrow().unlock();
        assertTrue(provider.lock(job(name, Duration.ZERO)).isEmpty());
    }
}
