package lockstead;

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.SECONDS;

import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.ThreadPoolExecutor;
import org.jspecify.annotations.Nullable;

/** The threads of one client. All are daemons, so none keeps the JVM from exiting. */
final class Threads {
  private static final long IDLE_SECONDS = 10;
  static final long CLOSE_MS_MAX = 5_000;

  private final @Nullable ThreadGroup group = Thread.currentThread().getThreadGroup();
  private final Set<Thread> made = ConcurrentHashMap.newKeySet();
  private final List<ExecutorService> pools = new ArrayList<>();
  private final ScheduledThreadPoolExecutor timer =
      new ScheduledThreadPoolExecutor(1, task -> make("timer", task));
  private final ExecutorService workers =
      Executors.newCachedThreadPool(task -> make("worker", task));

  /** Work that an interrupt ends. */
  interface Blocking<T> {
    T run() throws InterruptedException;
  }

  private static final class Own extends Thread {
    Own(@Nullable ThreadGroup group, Runnable task, String name) {
      super(group, task, name, 0, false);
    }
  }

  Threads() {
    timer.setRemoveOnCancelPolicy(true);
    timer.setExecuteExistingDelayedTasksAfterShutdownPolicy(false);
    pools.addAll(List.of(timer, workers));
  }

  /** Starts the work again after each interrupt, and sets the thread's flag at the end. */
  static <T> T uninterruptibly(Blocking<T> work) {
    boolean wasInterrupted = Thread.interrupted();
    try {
      while (true) {
        try {
          return work.run();
        } catch (InterruptedException e) {
          wasInterrupted = true;
        }
      }
    } finally {
      if (wasInterrupted) {
        Thread.currentThread().interrupt();
      }
    }
  }

  /** Whether the calling thread is one that a client has made. */
  static boolean isInOwnThread() {
    return Thread.currentThread() instanceof Own;
  }

  /** The JVM has no direct way to ask, but it refuses any change of its hooks from then on. */
  static boolean isJvmShuttingDown() {
    try {
      Runtime.getRuntime().removeShutdownHook(new Thread(() -> {}));
      return false;
    } catch (IllegalStateException e) {
      return true;
    }
  }

  Thread make(String role, Runnable task) {
    made.removeIf(thread -> thread.getState() == Thread.State.TERMINATED);
    Thread thread = new Own(group, task, "lockstead-" + role);
    thread.setDaemon(true);
    made.add(thread);
    return thread;
  }

  /** Only for the constructors of the client's parts. */
  ExecutorService pool(String role, int size, int queueLengthMax) {
    ThreadPoolExecutor pool =
        new ThreadPoolExecutor(
            size,
            size,
            IDLE_SECONDS,
            SECONDS,
            new LinkedBlockingQueue<>(queueLengthMax),
            task -> make(role, task));
    pool.allowCoreThreadTimeOut(true);
    pools.add(pool);
    return pool;
  }

  /** Runs a task that may block. After {@link #close}, it runs in the caller's thread. */
  void run(Runnable task) {
    try {
      workers.execute(task);
    } catch (RejectedExecutionException e) {
      task.run();
    }
  }

  /** Runs a task later, unless the client is closed by then. The task must not block. */
  Future<?> after(long delayMs, Runnable task) {
    try {
      return timer.schedule(task, delayMs, MILLISECONDS);
    } catch (RejectedExecutionException e) {
      return new CompletableFuture<Void>();
    }
  }

  /** Waits for all threads. Only a user's callback or a DNS lookup can outlast the wait. */
  void close() {
    pools.forEach(ExecutorService::shutdown);
    long giveUpAtMs = Clock.nowMs() + CLOSE_MS_MAX;
    for (Thread thread : made) {
      if (!thread.equals(Thread.currentThread()) && !join(thread, giveUpAtMs)) {
        Log.warn(
            "the client is closed, but its thread "
                + thread.getName()
                + " still runs: interrupting it");
        thread.interrupt();
      }
    }
  }

  /** Returns whether the thread has ended in time. */
  static boolean join(Thread thread, long giveUpAtMs) {
    return uninterruptibly(() -> {
      thread.join(Math.max(giveUpAtMs - Clock.nowMs(), 1));
      return !thread.isAlive();
    });
  }
}
