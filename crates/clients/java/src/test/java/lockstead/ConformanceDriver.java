package lockstead;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.security.KeyStore;
import java.security.Security;
import java.security.cert.CertificateFactory;
import java.time.DateTimeException;
import java.time.Duration;
import java.time.Instant;
import java.time.ZoneId;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;

/**
 * The driver for the cases that all clients share. It does what it reads from stdin, one JSON
 * object per line. Apart from {@link Json}, it uses only the public API.
 */
final class ConformanceDriver {
  private static final Map<String, Object> NOTHING = Map.of();

  /** {@link Json} writes no null, so this stands for one. */
  private static final String NULL = "<null>";

  private final LocksteadClient client = newClient();
  private final Map<String, Guard> guards = new ConcurrentHashMap<>();
  private final Map<String, List<Guard>> crowds = new HashMap<>();
  private LocksteadClient second;
  private FutureTask<Map<String, ?>> background;
  private Watch watch;

  public static void main(String[] arguments) throws Exception {
    // The JVM's own cache would hide the first 30 s of a DNS outage, or of a move.
    Security.setProperty("networkaddress.cache.ttl", "0");
    String systemCa = System.getenv("SSL_CERT_FILE");
    if (systemCa != null
        && System.getenv("LOCKSTEAD_KEY") != null) { // The JVM doesn't read this variable.
      SSLContext.setDefault(trusting(Path.of(systemCa)));
    }
    ConformanceDriver driver = new ConformanceDriver();
    BufferedReader input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
    for (String line; (line = input.readLine()) != null; ) {
      Json request = Json.parse(line.getBytes(UTF_8));
      Map<String, ?> answer =
          request.flag("background") ? driver.begin(request) : driver.answer(request);
      System.out.write(
          (new String(Json.encode(answer), UTF_8).replace('"' + NULL + '"', "null") + "\n")
              .getBytes(UTF_8));
      System.out.flush();
    }
  }

  /** It uses only the JDK, because this driver is also built against the last release. */
  private static SSLContext trusting(Path ca) throws Exception {
    KeyStore store = KeyStore.getInstance("PKCS12");
    store.load(null, null);
    try (var file = Files.newInputStream(ca)) {
      for (var certificate : CertificateFactory.getInstance("X.509").generateCertificates(file)) {
        store.setCertificateEntry("ca-" + store.size(), certificate);
      }
    }
    TrustManagerFactory factory = TrustManagerFactory.getInstance("PKIX");
    factory.init(store);
    SSLContext context = SSLContext.getInstance("TLS");
    context.init(null, factory.getTrustManagers(), null);
    return context;
  }

  private static LocksteadClient newClient() {
    String timeout = System.getenv("LOCKSTEAD_TIMEOUT");
    return timeout == null
        ? LocksteadClient.create()
        : LocksteadClient.builder().timeout(seconds(Double.valueOf(timeout))).build();
  }

  private Map<String, ?> begin(Json request) {
    background = new FutureTask<>(() -> answer(request));
    start(background);
    return NOTHING;
  }

  private static Thread start(Runnable task) {
    Thread thread = new Thread(task);
    thread.setDaemon(true);
    thread.start();
    return thread;
  }

  private Map<String, ?> answer(Json request) throws Exception {
    try {
      return perform(request);
    } catch (HeldException e) {
      return Map.of(
          "error", "held",
          "message", e.getMessage(),
          "name", e.lock().name(),
          "fences", fences(e.lock()),
          "period", text(e.period()),
          "holder_period", text(e.holderPeriod()),
          "paused", text(e.paused()),
          "already_done", e.isAlreadyDone(),
          "success_fence", fence(e.lastSuccess()));
    } catch (NotHolderException e) {
      return Map.of("error", "not_holder", "message", e.getMessage());
    } catch (UnavailableException e) {
      return Map.of("error", "unavailable", "message", e.getMessage());
    } catch (RefusedException | IllegalArgumentException | DateTimeException e) {
      return Map.of("error", "refused", "message", e.getMessage());
    }
  }

  private Map<String, ?> perform(Json request) throws Exception {
    String name = request.string("name");
    return switch (request.string("op")) {
      case "acquire", "acquire_as" -> {
        Grant grant =
            request.has("any_of")
                ? client.acquireAnyOf(request.list("any_of", String.class), options(request))
                : client.acquire(name, options(request));
        yield Map.of("token", grant.token(), "names", grant.names());
      }
      case "lock" -> lock(request);
      case "held" -> {
        Guard guard = guards.get(key(request));
        yield Map.of(
            "held",
            guard.isHeld(),
            "valid_for",
            seconds(guard.validFor()),
            "reason",
            reason(guard));
      }
      case "lost" -> {
        Guard guard = guards.get(key(request));
        yield Map.of("lost", awaitLoss(guard, request.get("within")), "reason", reason(guard));
      }
      case "held_many" ->
          Map.of(
              "held", crowds.get(request.string("prefix")).stream().filter(Guard::isHeld).count());
      case "join" -> background.get();
      case "burst" -> burst(request);
      case "with" -> with(request);
      case "cancel" -> cancel(request);
      case "get" -> shown(client.get(name));
      case "job" ->
          client.getJob(name).map(ConformanceDriver::shown).orElse(Map.of("found", false));
      case "list" -> {
        List<LockState> locks = client.list(request.string("prefix"));
        yield Map.of(
            "names", locks.stream().map(LockState::name).toList(),
            "locks", locks.stream().map(ConformanceDriver::shown).toList());
      }
      case "next" -> shown(watch.next());
      case "break" ->
          Map.of(
              "free_in",
              seconds(
                  client.breakLock(
                      name,
                      request.number("fence"),
                      request.string("reason"),
                      request.flag("holder_is_dead"))));
      default -> {
        performWithoutAnswer(request);
        yield NOTHING;
      }
    };
  }

  @SuppressWarnings("try") // The outer guard is only held.
  private void performWithoutAnswer(Json request) throws InterruptedException {
    String name = request.string("name");
    String prefix = request.string("prefix");
    switch (request.string("op")) {
      case "renew" -> {
        if (request.has("ttl")) {
          client.renew(name, request.string("token"), seconds(request.get("ttl")));
        } else {
          client.renew(name, request.string("token"));
        }
      }
      case "release" -> client.release(name, request.string("token"));
      case "unlock" -> unlock(guards.remove(key(request)), request);
      case "nest" -> {
        try (Guard outer = take(name, request.object("outer"))) {
          take(name, request.object("inner")).close();
        }
      }
      case "lock_many" -> {
        for (int i = 0; i < request.number("count"); i++) {
          crowds.computeIfAbsent(prefix, any -> new ArrayList<>()).add(take(prefix + i, request));
        }
      }
      case "unlock_many" -> crowds.remove(prefix).forEach(Guard::close);
      case "watch" -> {
        WatchOptions options = WatchOptions.defaults().after(request.string("after"));
        options = request.flag("renewals") ? options.renewals() : options;
        options = request.flag("outages") ? options.outages() : options;
        watch =
            request.has("prefix")
                ? client.watchPrefix(prefix, options)
                : client.watch(name, options);
      }
      case "unwatch" -> watch.close();
      default -> throw new AssertionError("unknown op " + request.string("op"));
    }
  }

  private static LockOptions options(Json request) {
    LockOptions options = LockOptions.defaults().also(request.list("also", String.class));
    options = request.has("ttl") ? options.ttl(seconds(request.get("ttl"))) : options;
    options = request.has("wait") ? options.waitUpTo(seconds(request.get("wait"))) : options;
    options = request.has("delay") ? options.delay(seconds(request.get("delay"))) : options;
    options = request.has("keep") ? options.keep(seconds(request.get("keep"))) : options;
    options = request.has("owner") ? options.owner(request.string("owner")) : options;
    options = request.flag("shared") ? options.shared() : options;
    options = request.has("limit") ? options.limit((int) request.number("limit")) : options;
    options = request.has("permits") ? options.permits((int) request.number("permits")) : options;
    options = request.has("schedule") ? options.schedule(request.string("schedule")) : options;
    options = request.has("zone") ? options.zone(ZoneId.of(request.string("zone"))) : options;
    options = request.has("at") ? options.at(Instant.parse(request.string("at"))) : options;
    for (Map.Entry<String, String> label : request.object("labels").strings().entrySet()) {
      options = options.label(label.getKey(), label.getValue());
    }
    return options;
  }

  private Guard take(String name, Json request) throws InterruptedException {
    if (request.flag("second") && second == null) {
      second = newClient();
    }
    LocksteadClient chosen = request.flag("second") ? second : client;
    return request.has("any_of")
        ? chosen.lockAnyOf(request.list("any_of", String.class), options(request))
        : chosen.lock(name, options(request));
  }

  private Map<String, ?> lock(Json request) throws InterruptedException {
    Guard guard = take(request.string("name"), request);
    guards.put(key(request), guard);
    return shown(guard);
  }

  private static void unlock(Guard guard, Json request) {
    switch (request.has("keep") ? "keep" : request.string("result")) {
      case "keep" -> guard.keep(seconds(request.get("keep")));
      case "done" -> guard.done();
      case "failed" -> guard.close();
      default -> guard.release();
    }
  }

  private Map<String, ?> with(Json request) throws InterruptedException, IOException {
    try (Guard guard = take(request.string("name"), request)) {
      String log = System.getenv("LOCKSTEAD_WORK_LOG");
      if (log != null) {
        Files.writeString(Path.of(log), request.string("name") + "\n", StandardOpenOption.APPEND);
      }
      awaitLoss(guard, request.get("work"));
      if (request.flag("fails")) {
        return Map.of("failed", true);
      }
      guard.done();
      return shown(guard);
    }
  }

  private Map<String, ?> cancel(Json request) throws Exception {
    FutureTask<Map<String, ?>> call =
        new FutureTask<>(() -> {
          try {
            return lock(request);
          } catch (InterruptedException e) {
            return Map.of("cancelled", true);
          }
        });
    Thread caller = start(call);
    TimeUnit.NANOSECONDS.timedJoin(caller, seconds(request.get("after")).toNanos());
    caller.interrupt();
    try {
      return call.get();
    } catch (ExecutionException e) {
      throw (Exception) e.getCause();
    }
  }

  /** Starts all its callers at once. Each takes a lock, and releases it. */
  private Map<String, ?> burst(Json request) throws Exception {
    CountDownLatch go = new CountDownLatch(1);
    List<FutureTask<String>> calls = new ArrayList<>();
    for (int i = 0; i < request.number("count"); i++) {
      String name =
          request.string("prefix") + i % request.number(request.has("locks") ? "locks" : "count");
      calls.add(
          new FutureTask<>(() -> {
            go.await();
            try {
              take(name, request).close();
              return "done";
            } catch (LocksteadException e) {
              return e.getMessage().contains("nothing was sent") ? "unsent" : "failed";
            }
          }));
      start(calls.get(i));
    }
    go.countDown();
    Map<String, Integer> counts = new HashMap<>(Map.of("done", 0, "unsent", 0));
    for (FutureTask<String> call : calls) {
      counts.merge(call.get(), 1, Integer::sum);
    }
    return counts;
  }

  private static boolean awaitLoss(Guard guard, Object seconds) throws InterruptedException {
    CountDownLatch lost = new CountDownLatch(1);
    guard.onLost(loss -> lost.countDown());
    return lost.await(seconds(seconds).toMillis(), MILLISECONDS);
  }

  private static Map<String, ?> shown(Guard guard) {
    return Map.of(
        "fence",
        guard.fence(),
        "names",
        guard.names(),
        "valid_for",
        seconds(guard.validFor()),
        "period",
        text(guard.period()));
  }

  private static Map<String, ?> shown(LockState lock) {
    List<?> holders =
        lock.holders().stream()
            .map(hold ->
                Map.of(
                    "names",
                    hold.names(),
                    "permits",
                    hold.permits(),
                    "limit",
                    hold.limit().isPresent() ? hold.limit().getAsInt() : NULL))
            .toList();
    return Map.of(
        "fences", fences(lock),
        "waiters", lock.waiters().size(),
        "holders", holders,
        "holder_count", lock.holderCount(),
        "permits_taken", lock.permitsTaken());
  }

  private static Map<String, Object> shown(Job job) {
    return Map.of(
        "found", true,
        "schedule", job.schedule(),
        "zone", job.zone(),
        "running", job.isRunning(),
        "success_fence", fence(job.lastSuccess()),
        "failure_fence", fence(job.lastFailure()));
  }

  private static Map<String, ?> shown(Event event) {
    List<?> holds =
        event.holds().stream()
            .map(hold ->
                Map.of("name", hold.name(), "fence", hold.fence(), "why", text(event.why())))
            .toList();
    String type = event.type().name().toLowerCase(Locale.ROOT);
    return Map.of(
        "type",
        type,
        "id",
        event.id(),
        "holds",
        holds,
        "hold",
        holds.isEmpty() ? NULL : holds.get(0));
  }

  private static String key(Json request) {
    return request.optional("guard").orElse(request.string("name"));
  }

  private static List<Long> fences(LockState lock) {
    return lock.holders().stream().map(Hold::fence).toList();
  }

  private static Object fence(Optional<Job.Run> run) {
    return run.isPresent() ? run.get().fence() : NULL;
  }

  private static String reason(Guard guard) {
    return text(guard.lostReason()).toLowerCase(Locale.ROOT);
  }

  private static String text(Optional<?> value) {
    return value.map(Object::toString).orElse(NULL);
  }

  private static Duration seconds(Object number) {
    return Duration.ofMillis(Math.round(((Number) number).doubleValue() * 1_000));
  }

  private static double seconds(Duration length) {
    return length.toMillis() / 1_000.0;
  }
}
