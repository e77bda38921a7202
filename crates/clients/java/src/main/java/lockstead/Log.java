package lockstead;

import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.jspecify.annotations.Nullable;

/** The logger {@code lockstead}. No message may contain a token, a request ID or a key. */
final class Log {
  private static final int REMEMBERED_MAX = 1_000;
  private static final Set<String> WARNED = ConcurrentHashMap.newKeySet();

  /**
   * It is fetched at the first message, so that a client doesn't start the logging before its
   * program has set that up.
   */
  private static volatile System.@Nullable Logger logger;

  private Log() {}

  static void debug(String message) {
    log(System.Logger.Level.DEBUG, message, null);
  }

  static void warn(String message) {
    log(System.Logger.Level.WARNING, message, null);
  }

  static void warn(String message, Throwable cause) {
    log(System.Logger.Level.WARNING, message, cause);
  }

  private static void log(System.Logger.Level level, String message, @Nullable Throwable cause) {
    try {
      System.Logger known =
          Objects.requireNonNullElseGet(logger, () -> System.getLogger("lockstead"));
      logger = known;
      known.log(level, message, cause);
    } catch (RuntimeException | LinkageError | OutOfMemoryError e) {
      // A broken logger must not cost a lock, and there is nowhere else to report it.
    }
  }

  static void warnOnce(String message) {
    if (WARNED.size() >= REMEMBERED_MAX) {
      WARNED.clear();
    }
    if (WARNED.add(message)) {
      warn(message);
    }
  }
}
