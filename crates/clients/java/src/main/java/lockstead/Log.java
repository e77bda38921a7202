package lockstead;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** The logger {@code lockstead}. No message may contain a token, a request ID or a key. */
final class Log {
  private static final System.Logger LOGGER = System.getLogger("lockstead");
  private static final int REMEMBERED_MAX = 1_000;
  private static final Set<String> WARNED = ConcurrentHashMap.newKeySet();

  private Log() {}

  static void debug(String message) {
    LOGGER.log(System.Logger.Level.DEBUG, message);
  }

  static void warn(String message) {
    LOGGER.log(System.Logger.Level.WARNING, message);
  }

  static void warn(String message, Throwable cause) {
    LOGGER.log(System.Logger.Level.WARNING, message, cause);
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
