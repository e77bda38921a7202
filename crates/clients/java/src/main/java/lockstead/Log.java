package lockstead;

import java.util.ArrayDeque;
import java.util.Objects;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.jspecify.annotations.Nullable;

/**
 * The logger {@code lockstead}. No message may contain a token, a request ID or a key.
 *
 * <p>A handler may block, as on a full pipe. So the client's own threads only queue their messages,
 * and a writer thread logs them. That thread and its shutdown hook exist only while messages wait,
 * because they would keep the class loader of an application that was redeployed.
 */
final class Log {
  private static final int REMEMBERED_MAX = 1_000;
  private static final int QUEUE_LENGTH_MAX = 10_000;

  /** It is short, because during an exit the other threads work on, even if their lock is lost. */
  private static final long FLUSH_MS_MAX = 100;

  private static final Set<String> WARNED = ConcurrentHashMap.newKeySet();
  private static final Queue<Entry> QUEUE = new ArrayDeque<>();

  private static volatile @Nullable Thread writer;

  /**
   * It is fetched at the first message, so that a client doesn't start the logging before its
   * program has set that up.
   */
  private static volatile System.@Nullable Logger logger;

  private record Entry(System.Logger.Level level, String message, @Nullable Throwable cause) {}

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

  /** Queues a message in any thread. It is for a caller on whom a renewal or a loss may depend. */
  static synchronized void later(
      System.Logger.Level level, String message, @Nullable Throwable cause) {
    try {
      if (QUEUE.size() < QUEUE_LENGTH_MAX) {
        QUEUE.add(new Entry(level, message, cause));
      }
      Thread running = writer;
      if (running == null || !running.isAlive()) {
        startWriter();
      }
    } catch (LinkageError | OutOfMemoryError e) {
      // There is no memory or no thread. The next message tries again.
    }
  }

  /** Waits briefly until the queued messages are logged. */
  static void flush() {
    Thread running = writer;
    if (running != null) {
      Threads.join(running, Clock.nowMs() + FLUSH_MS_MAX);
    }
  }

  private static void startWriter() {
    Thread hook = new Thread(null, Log::flush, "lockstead-log-flush", 0, false);
    Thread started = new Thread(null, () -> writeAll(hook), "lockstead-log", 0, false);
    started.setDaemon(true);
    started.start();
    writer = started;
    changeHooks(() -> Runtime.getRuntime().addShutdownHook(hook));
  }

  private static void writeAll(Thread hook) {
    try {
      for (Entry entry = next(); entry != null; entry = next()) {
        write(entry.level(), entry.message(), entry.cause());
      }
    } finally {
      changeHooks(() -> Runtime.getRuntime().removeShutdownHook(hook));
    }
  }

  /** If it returns null, the writer must end. */
  private static synchronized @Nullable Entry next() {
    if (QUEUE.isEmpty()) {
      writer = null;
    }
    return QUEUE.poll();
  }

  private static void changeHooks(Runnable change) {
    try {
      change.run();
    } catch (IllegalStateException e) {
      // The JVM is shutting down already.
    }
  }

  private static void log(System.Logger.Level level, String message, @Nullable Throwable cause) {
    if (Threads.isInOwnThread()) {
      later(level, message, cause);
    } else {
      write(level, message, cause);
    }
  }

  private static void write(System.Logger.Level level, String message, @Nullable Throwable cause) {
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
