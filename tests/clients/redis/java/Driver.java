import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.data.redis.connection.jedis.JedisConnectionFactory;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;

/** The clients that Spring Data Redis can use. */
enum Driver {
    LETTUCE,
    JEDIS;

    /** A started factory, which ends with the case. */
    RedisConnectionFactory connect(LockCases owner) {
        var address = new RedisStandaloneConfiguration(Cluster.HOST, Cluster.PORT);
        if (this == LETTUCE) {
            var factory = new LettuceConnectionFactory(address);
            factory.start();
            owner.afterTheCase(factory::destroy);
            return factory;
        }
        var factory = new JedisConnectionFactory(address);
        factory.start();
        owner.afterTheCase(factory::destroy);
        return factory;
    }
}
