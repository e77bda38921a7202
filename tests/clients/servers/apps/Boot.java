import static java.nio.file.StandardOpenOption.APPEND;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import lockstead.FencedLock;
import lockstead.LockOptions;
import lockstead.LocksteadClient;
import lockstead.shedlock.LocksteadLockProvider;
import lockstead.spring.LocksteadLockRegistry;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.DependsOn;
import org.springframework.integration.support.locks.LockRegistry;
import org.springframework.scheduling.concurrent.ThreadPoolTaskExecutor;
import org.springframework.stereotype.Component;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.RestController;

/**
 * A Spring Boot application. Requests use the lock registry, but the server's own lock is for a
 * ShedLock task in the background. At SIGTERM, Spring closes the client before it waits for that
 * task.
 */
@Configuration
@EnableAutoConfiguration
@EnableSchedulerLock(defaultLockAtMostFor = "1h")
class Boot {
  private static final String SERVER = "spring-boot";
  private static final Duration TTL = Duration.ofSeconds(5);

  public static void main(String[] arguments) {
    SpringApplication.run(Boot.class, arguments);
  }

  @Bean
  ThreadPoolTaskExecutor tasks() {
    var tasks = new ThreadPoolTaskExecutor();
    tasks.setWaitForTasksToCompleteOnShutdown(true);
    tasks.setAwaitTerminationSeconds(60);
    return tasks;
  }

  @Bean
  @DependsOn("tasks")
  LocksteadClient lockstead() {
    return LocksteadClient.create();
  }

  @Bean
  LockRegistry<?> locks(LocksteadClient client) {
    return LocksteadLockRegistry.create(client, "", LockOptions.defaults().ttl(TTL));
  }

  @Bean
  LockProvider schedulerLocks(LocksteadClient client) {
    return new LocksteadLockProvider(client, "", TTL);
  }

  @Component
  static class Task {
    @SchedulerLock(name = SERVER)
    public void run(double seconds) throws Exception {
      // ShedLock has no fencing tokens.
      work(SERVER, System.currentTimeMillis(), seconds);
    }
  }

  @RestController
  record Requests(LockRegistry<?> locks, ThreadPoolTaskExecutor tasks, Task task) {
    @GetMapping("/")
    void ask(@RequestParam("name") String name, @RequestParam("seconds") double seconds)
        throws Exception {
      if (name.equals(SERVER)) {
        // The request doesn't wait for the task, or the web server's shutdown would.
        if (tasks.getActiveCount() + tasks.getQueueSize() == 0) {
          tasks.submit(() -> serve(name, seconds));
        }
      } else {
        serve(name, seconds);
      }
    }

    private Void serve(String name, double seconds) throws IOException {
      try {
        if (name.equals(SERVER)) {
          task.run(seconds);
        } else {
          locks.executeLocked(
              name, () -> work(name, ((FencedLock) locks.obtain(name)).fence(), seconds));
        }
      } catch (Exception e) {
        note("error", name, e);
      }
      return null;
    }
  }

  private static void work(String name, long fence, double seconds) throws Exception {
    note("begin", name, fence);
    Thread.sleep((long) (1_000 * seconds));
    note("end", name, fence);
  }

  private static void note(String event, String name, Object detail) throws IOException {
    String line =
        "%s %s %d %s %s%n".formatted(event, SERVER, ProcessHandle.current().pid(), name, detail);
    Files.writeString(Path.of(System.getenv("JOURNAL")), line, APPEND);
  }
}
