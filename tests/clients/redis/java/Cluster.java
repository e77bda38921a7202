import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The nodes that test_java.py has started, and the command line as a native client. */
final class Cluster {
    static final String HOST = "127.0.0.1";
    /** The Redis port of a follower. */
    static final int PORT = Integer.parseInt(System.getenv("REDIS_PORT"));

    private static final String LOCKSTEAD = System.getenv("LOCKSTEAD");
    private static final Pattern FENCE = Pattern.compile("\"fence\":(\\d+)");

    private Cluster() {}

    /** Kills the leader, and returns when the cluster is whole again. */
    static void failOver() throws Exception {
        run(System.getenv("FAIL_OVER"));
    }

    /** Takes a free lock, and returns its token. */
    static String acquire(String name) throws Exception {
        return run(LOCKSTEAD, "acquire", name, "--ttl", "10m");
    }

    static void release(String name, String token) throws Exception {
        run(LOCKSTEAD, "release", name, "--token", token);
    }

    /** The fencing token of a lock that is held. */
    static long fence(String name) throws Exception {
        String lock = run(LOCKSTEAD, "get", name, "--json");
        Matcher fence = FENCE.matcher(lock);
        assertTrue(fence.find(), lock);
        return Long.parseLong(fence.group(1));
    }

    static String list(String prefix) throws Exception {
        return run(LOCKSTEAD, "list", prefix, "--json");
    }

    private static String run(String... command) throws Exception {
        Process process = new ProcessBuilder(command).start();
        String output = new String(process.getInputStream().readAllBytes(), UTF_8).strip();
        String errors = new String(process.getErrorStream().readAllBytes(), UTF_8);
        assertEquals(0, process.waitFor(), String.join(" ", command) + ": " + errors);
        return output;
    }
}
