import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;

import java.util.List;
import java.util.UUID;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedClass;
import org.junit.jupiter.params.provider.EnumSource;
import redis.clients.jedis.Jedis;
import redis.clients.jedis.Transaction;
import redis.clients.jedis.params.SetParams;

/** A hand-written lock over Jedis. */
@ParameterizedClass
@EnumSource(Release.class)
final class JedisTest extends LockCases {
    private final Release release;

    JedisTest(Release release) {
        this.release = release;
    }

    private Jedis client() {
        Jedis jedis = new Jedis(Cluster.HOST, Cluster.PORT);
        afterTheCase(jedis);
        return jedis;
    }

    private static SetParams withTtl() {
        return SetParams.setParams().px(TTL.toMillis());
    }

    @Override
    Mutex connect(String lock) {
        Jedis jedis = client();
        String value = UUID.randomUUID().toString();
        return new Mutex() {
            @Override
            public boolean tryLock() {
                return jedis.set(lock, value, withTtl().nx()) != null;
            }

            @Override
            public void unlock() {
                if (release == Release.SCRIPT) {
                    assertEquals(1L, jedis.eval(Release.LUA, 1, lock, value));
                } else {
                    jedis.watch(lock);
                    assertEquals(value, jedis.get(lock));
                    assertEquals(List.of(1L), deleteInTransaction(jedis, lock));
                }
            }
        };
    }

    private static List<Object> deleteInTransaction(Jedis jedis, String lock) {
        try (Transaction transaction = jedis.multi()) {
            transaction.del(lock);
            return transaction.exec();
        }
    }

    @Test
    void lateReleaseLeavesTheNextHoldersLock() {
        Jedis first = client();
        first.set(name, "first", withTtl());
        if (release == Release.SCRIPT) {
            client().set(name, "second", withTtl());
            assertEquals(0L, first.eval(Release.LUA, 1, name, "first"));
        } else {
            first.watch(name);
            client().set(name, "second", withTtl());
            assertNull(deleteInTransaction(first, name));
        }
        assertEquals("second", first.get(name));
    }
}
