import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import org.junit.jupiter.api.Test;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Import;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.core.StringRedisTemplate;
import org.springframework.integration.redis.util.RedisLockRegistry;

/** The class Locks of the documentation, in an application that has a Redis server for its data. */
final class BootTest {
    /** Nothing connects to it. */
    private static final int DATA_PORT = 6399;

    @EnableAutoConfiguration
    @Import(Locks.class)
    static class Application {}

    @Test
    void onlyTheLocksMoveToLockstead() throws Exception {
        String[] options = {"--spring.data.redis.port=" + DATA_PORT, "--spring.main.banner-mode=off"};
        try (var application = SpringApplication.run(Application.class, options)) {
            var forData = application.getBean(StringRedisTemplate.class).getConnectionFactory();
            assertEquals(DATA_PORT, ((LettuceConnectionFactory) forData).getPort());

            var locks = application.getBean(RedisLockRegistry.class);
            assertTrue(locks.executeLocked("nightly", () -> Cluster.list("billing:")).contains("billing:nightly"));
        }
    }
}
