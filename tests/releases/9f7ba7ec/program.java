// A program written against the Java client of 9f7ba7ec. It needs a new cluster at
// LOCKSTEAD_ENDPOINTS.

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.SECONDS;

import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.List;
import java.util.Optional;
import java.util.OptionalInt;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.FutureTask;
import java.util.concurrent.locks.Lock;
import lockstead.Event;
import lockstead.FencedLock;
import lockstead.Grant;
import lockstead.Guard;
import lockstead.HeldException;
import lockstead.Hold;
import lockstead.Job;
import lockstead.LockOptions;
import lockstead.LockState;
import lockstead.LocksteadClient;
import lockstead.LocksteadException;
import lockstead.LostReason;
import lockstead.NotHolderException;
import lockstead.RefusedException;
import lockstead.UnavailableException;
import lockstead.Watch;
import lockstead.WatchOptions;
import lockstead.shedlock.LocksteadLockProvider;
import lockstead.spring.LocksteadLockRegistry;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import org.springframework.integration.leader.Context;
import org.springframework.integration.leader.DefaultCandidate;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;
import org.springframework.integration.support.locks.LockRegistry;

final class Program {
  private static final String PREFIX = "9f7ba7ec/java/";
  private static final String ENDPOINT = System.getenv("LOCKSTEAD_ENDPOINTS").split(",")[0];
  private static final Duration MINUTE = Duration.ofMinutes(1);
  private static final LockOptions PLAIN = LockOptions.defaults().ttl(MINUTE);
  private static final LocksteadClient client =
      LocksteadClient.builder().endpoints(ENDPOINT).timeout(Duration.ofSeconds(30)).build();

  private interface Work {
    void run() throws Exception;
  }

  public static void main(String[] arguments) throws Exception {
    try (client) {
      guards(PREFIX + "guarded");
      waits(PREFIX + "waited");
      terms(PREFIX + "terms/");
      tokens(PREFIX + "token");
      losses(PREFIX + "broken");
      pauses(PREFIX + "paused");
      reentrantLocks(PREFIX + "reentrant");
      jobs(PREFIX + "job");
      keptLocks(PREFIX + "kept");
      watches(PREFIX + "watched");
      withSpring(PREFIX + "spring/");
      withShedLock(PREFIX + "shedlock/");
    }
    fails(IllegalStateException.class, () -> client.get(PREFIX));
    try (LocksteadClient ofEnvironment = LocksteadClient.create()) {
      ofEnvironment.lock(PREFIX + "environment", LockOptions.defaults()).close();
    }
  }

  /** This only has to compile. */
  private static List<Object> unused(UnavailableException unavailable, Path file) {
    LocksteadException anyError = unavailable;
    RuntimeException unchecked = anyError;
    return List.of(
        unchecked,
        LocksteadClient.builder().key("a key").keyFile(file).ca(file),
        List.of(LostReason.EXPIRED, LostReason.WRONG_CLUSTER),
        List.of(Event.Type.DONE, Event.Type.COOLDOWN),
        List.of(Event.Type.DISCONNECTED, Event.Type.RECONNECTED));
  }

  private static void check(boolean condition) {
    if (!condition) {
      throw new AssertionError("unexpected result");
    }
  }

  private static <E extends Exception> E fails(Class<E> kind, Work work) throws Exception {
    try {
      work.run();
    } catch (Exception error) {
      if (kind.isInstance(error)) {
        return kind.cast(error);
      }
      throw error;
    }
    throw new AssertionError("expected " + kind);
  }

  private static void guards(String name) throws Exception {
    LockOptions options = PLAIN.owner("web-3").label("team", "blue").delay(Duration.ofSeconds(1));
    try (Guard guard = client.lock(name, options)) {
      check(guard.name().equals(name) && guard.names().equals(List.of(name)));
      check(guard.isHeld() && guard.lostReason().isEmpty() && guard.period().isEmpty());
      check(guard.validFor().compareTo(Duration.ZERO) > 0);
      try (Guard nested = client.lock(name, options)) {
        check(nested.fence() == guard.fence());
      }

      HeldException held = fails(HeldException.class, () -> client.lock(name, PLAIN));
      LockState state = held.lock();
      check(!held.isAlreadyDone() && state.name().equals(name));
      check(state.holderCount() == 1 && state.permitsTaken() == 1);
      Hold hold = state.holders().get(0);
      check(hold.name().equals(name) && hold.names().equals(List.of(name)));
      check(hold.fence() == guard.fence() && hold.owner().equals(Optional.of("web-3")));
      check(hold.labels().get("team").equals("blue") && hold.labels().containsKey("host"));
      check(hold.acquiredAt().isAfter(Instant.EPOCH) && hold.expiresIn().toMinutes() < 2);
      check(!hold.isDone() && !hold.isInCooldown());
    }
    check(client.get(name).holders().isEmpty());

    LockOptions tooShort = PLAIN.ttl(Duration.ofMillis(1));
    check(
        fails(RefusedException.class, () -> client.lock(name, tooShort))
            .code()
            .equals("invalid_ttl"));
  }

  private static void waits(String name) throws Exception {
    Guard first = client.lock(name, PLAIN);
    LockOptions patient = PLAIN.waitUpTo(MINUTE).owner("web-4").label("standby", "true");
    FutureTask<Guard> waiting = new FutureTask<>(() -> client.lock(name, patient));
    new Thread(waiting).start();
    List<LockState.Waiter> waiters = List.of();
    while (waiters.isEmpty() && !waiting.isDone()) {
      waiters = client.get(name).waiters();
    }
    LockState.Waiter waiter = waiters.get(0);
    check(waiter.owner().equals(Optional.of("web-4")) && !waiter.waited().isNegative());
    check(waiter.labels().get("standby").equals("true"));
    first.release();
    try (Guard second = waiting.get()) {
      check(!first.isHeld() && second.fence() > first.fence());
    }
  }

  private static void terms(String prefix) throws Exception {
    List<String> pool = List.of(prefix + "b", prefix + "a");
    try (Guard reader = client.lock(prefix + "shared", PLAIN.shared());
        Guard otherReader = client.lock(reader.name(), PLAIN.shared());
        Guard slots = client.lock(prefix + "semaphore", PLAIN.limit(4).permits(3));
        Guard both = client.lock(prefix + "one", PLAIN.also(List.of(prefix + "two")));
        Guard any = client.lockAnyOf(pool, PLAIN)) {
      check(client.get(otherReader.name()).holderCount() == 2);
      Hold hold = client.get(slots.name()).holders().get(0);
      check(hold.permits() == 3 && hold.limit().equals(OptionalInt.of(4)));
      check(both.names().equals(List.of(prefix + "one", prefix + "two")));
      Grant other = client.acquireAnyOf(pool, PLAIN);
      check(List.of(any.name(), other.name()).equals(pool));
      List<LockState> listed = client.list(prefix);
      check(listed.size() == 6 && listed.get(0).name().equals(prefix + "a"));
    }
  }

  private static void tokens(String name) throws Exception {
    Grant grant = client.acquire(name, PLAIN);
    check(grant.names().equals(List.of(name)) && grant.fence() > 0);
    client.renew(name, grant.token());
    client.renew(name, grant.token(), Duration.ofHours(1));
    check(client.get(name).holders().get(0).expiresIn().compareTo(MINUTE) > 0);
    client.release(name, grant.token());
    fails(NotHolderException.class, () -> client.renew(name, grant.token()));
  }

  private static void losses(String name) throws Exception {
    // With this TTL the guard soon renews its lock, and so learns of the break.
    Guard guard = client.lock(name, PLAIN.ttl(Duration.ofSeconds(8)));
    CompletableFuture<NotHolderException> loss = new CompletableFuture<>();
    guard.onLost(loss::complete);
    check(client.breakLock(name, guard.fence(), "it hangs", true).isZero());
    check(loss.get(60, SECONDS).reason() == LostReason.NOT_HOLDER);
    check(!guard.isHeld() && guard.lostReason().equals(Optional.of(LostReason.NOT_HOLDER)));
    check(fails(NotHolderException.class, guard::close).getMessage().contains("it hangs"));
  }

  private static void pauses(String name) throws Exception {
    String body = "{\"name\": \"" + name + "\", \"reason\": \"the sale is on\"}";
    HttpRequest pause =
        HttpRequest.newBuilder(URI.create(ENDPOINT + "/v1/admin/locks/pause"))
            .version(HttpClient.Version.HTTP_1_1)
            .header("content-type", "application/json")
            .POST(HttpRequest.BodyPublishers.ofString(body))
            .build();
    HttpClient.newHttpClient().send(pause, HttpResponse.BodyHandlers.discarding());
    HeldException held = fails(HeldException.class, () -> client.lock(name, PLAIN));
    check(held.getMessage().contains("the sale is on") && held.lock().holders().isEmpty());
  }

  private static void reentrantLocks(String name) throws Exception {
    FencedLock lock = client.reentrantLock(name);
    lock.lock();
    lock.onLost(loss -> loss.printStackTrace());
    lock.lockInterruptibly();
    check(lock.tryLock() && lock.isHeldByCurrentThread());
    check(lock.fence() == client.get(name).holders().get(0).fence());

    Lock same = client.reentrantLock(name, PLAIN);
    FutureTask<Boolean> ofOtherThread = new FutureTask<>(() -> same.tryLock(100, MILLISECONDS));
    new Thread(ofOtherThread).start();
    check(!ofOtherThread.get());
    for (int entries = 3; entries > 0; entries--) {
      lock.unlock();
    }
    check(!lock.isHeldByCurrentThread() && client.get(name).holderCount() == 0);
    fails(IllegalMonitorStateException.class, lock::unlock);
    fails(UnsupportedOperationException.class, lock::newCondition);
  }

  private static void jobs(String name) throws Exception {
    LockOptions nightly = PLAIN.schedule("0 3 * * *").zone(ZoneId.of("UTC"));
    check(client.getJob(name).isEmpty());
    Instant begins = client.declareJob(name, nightly, Duration.ofHours(2));
    check(begins.atOffset(ZoneOffset.UTC).getHour() == 3);
    client.declareJob(name, nightly, null);

    Instant period = begins.minus(Duration.ofDays(1));
    LockOptions due = nightly.at(period);
    try (Guard failing = client.lock(name, due)) {
      check(failing.period().equals(Optional.of(period)));
      check(client.getJob(name).orElseThrow().isRunning());
      check(
          fails(HeldException.class, () -> client.lock(name, due))
              .holderPeriod()
              .equals(failing.period()));
    }
    Guard run = client.lock(name, due);
    run.done();

    HeldException done = fails(HeldException.class, () -> client.lock(name, due));
    check(done.isAlreadyDone() && done.period().equals(Optional.of(period)));
    Job.Run success = done.lastSuccess().orElseThrow();
    check(success.fence() == run.fence() && success.period().equals(period));
    check(!success.startedAt().isBefore(period) && success.host().isPresent());
    Job job = client.getJob(name).orElseThrow();
    check(job.schedule().equals("0 3 * * *") && job.zone().equals("UTC"));
    check(!job.isOverdue() && job.nextPeriod().isPresent());
    check(job.lastFailure().orElseThrow().fence() < job.lastSuccess().orElseThrow().fence());
  }

  private static void keptLocks(String name) throws Exception {
    client.lock(name, PLAIN.keep(Duration.ofHours(1))).done();
    client.lock(name + "/2", PLAIN).keep(Duration.ofHours(1));
    for (LockState kept : List.of(client.get(name), client.get(name + "/2"))) {
      check(kept.holders().get(0).isDone());
    }
  }

  private static void watches(String name) throws Exception {
    Event held;
    try (Watch watch = client.watch(name, WatchOptions.defaults().renewals().outages())) {
      Event state = watch.next();
      check(state.type() == Event.Type.STATE && state.holds().isEmpty());
      Grant grant = client.acquire(name, PLAIN);
      client.renew(name, grant.token(), Duration.ofHours(1));
      client.release(name, grant.token());
      held = watch.next();
      check(held.type() == Event.Type.HELD && held.holds().get(0).fence() == grant.fence());
      check(watch.next().type() == Event.Type.RENEWED);
    }
    try (Watch resumed = client.watchPrefix(name, WatchOptions.defaults().after(held.id()))) {
      Event ended = resumed.next();
      check(ended.type() == Event.Type.ENDED && ended.why().equals(Optional.of("released")));
    }
  }

  private static void withSpring(String prefix) throws Exception {
    LockRegistry<Lock> locks = LocksteadLockRegistry.create(client, prefix);
    locks.executeLocked(
        7,
        () -> {
          long fence = ((FencedLock) locks.obtain(7)).fence();
          check(client.get(prefix + 7).holders().get(0).fence() == fence);
        });

    CompletableFuture<Context> elected = new CompletableFuture<>();
    DefaultCandidate candidate =
        new DefaultCandidate("web-3", "leader") {
          @Override
          public void onGranted(Context context) {
            elected.complete(context);
          }
        };
    LockRegistry<Lock> roles = LocksteadLockRegistry.create(client, prefix, PLAIN);
    LockRegistryLeaderInitiator election = new LockRegistryLeaderInitiator(roles, candidate);
    election.start();
    check(elected.get(60, SECONDS).isLeader() && client.get(prefix + "leader").holderCount() == 1);
    election.destroy();
    ((LocksteadLockRegistry) roles).destroy();
  }

  private static void withShedLock(String prefix) throws Exception {
    LockConfiguration task = new LockConfiguration(Instant.now(), "report", MINUTE, Duration.ZERO);
    try (LocksteadLockProvider provider = new LocksteadLockProvider(client, prefix);
        LocksteadLockProvider other = new LocksteadLockProvider(client, prefix, MINUTE)) {
      ExtensibleLockProvider extensible = provider;
      SimpleLock lock = extensible.lock(task).orElseThrow();
      check(other.lock(task).isEmpty() && client.get(prefix + "report").holderCount() == 1);
      lock.extend(MINUTE, Duration.ZERO).orElseThrow().unlock();
      other.lock(task).orElseThrow().unlock();
    }
  }
}
