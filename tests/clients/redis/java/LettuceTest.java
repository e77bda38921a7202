import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.ScriptOutputType;
import io.lettuce.core.SetArgs;
import io.lettuce.core.TransactionResult;
import io.lettuce.core.api.sync.RedisCommands;
import java.util.UUID;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedClass;
import org.junit.jupiter.params.provider.EnumSource;

/** A hand-written lock over Lettuce. */
@ParameterizedClass
@EnumSource(Release.class)
final class LettuceTest extends LockCases {
    private final Release release;

    LettuceTest(Release release) {
        this.release = release;
    }

    private RedisCommands<String, String> client() {
        RedisClient client = RedisClient.create(RedisURI.create(Cluster.HOST, Cluster.PORT));
        afterTheCase(client);
        return client.connect().sync();
    }

    @Override
    Mutex connect(String lock) {
        RedisCommands<String, String> redis = client();
        String value = UUID.randomUUID().toString();
        return new Mutex() {
            @Override
            public boolean tryLock() {
                return redis.set(lock, value, SetArgs.Builder.px(TTL).nx()) != null;
            }

            @Override
            public void unlock() {
                if (release == Release.SCRIPT) {
                    assertTrue(deleteByScript(redis, lock, value));
                } else {
                    redis.watch(lock);
                    assertEquals(value, redis.get(lock));
                    assertTrue(deleteInTransaction(redis, lock));
                }
            }
        };
    }

    private static boolean deleteByScript(RedisCommands<String, String> redis, String lock, String value) {
        return redis.eval(Release.LUA, ScriptOutputType.BOOLEAN, new String[] {lock}, value);
    }

    private static boolean deleteInTransaction(RedisCommands<String, String> redis, String lock) {
        redis.multi();
        redis.del(lock);
        TransactionResult result = redis.exec();
        return !result.wasDiscarded() && result.<Long>get(0) == 1;
    }

    @Test
    void lateReleaseLeavesTheNextHoldersLock() {
        RedisCommands<String, String> first = client();
        first.set(name, "first", SetArgs.Builder.px(TTL));
        if (release == Release.SCRIPT) {
            client().set(name, "second", SetArgs.Builder.px(TTL));
            assertFalse(deleteByScript(first, name, "first"));
        } else {
            first.watch(name);
            client().set(name, "second", SetArgs.Builder.px(TTL));
            assertFalse(deleteInTransaction(first, name));
        }
        assertEquals("second", first.get(name));
    }
}
