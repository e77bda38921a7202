package lockstead;

import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;
import org.junit.jupiter.api.io.TempDir;

@EnabledIfEnvironmentVariable(named = "LOCKSTEAD_ENDPOINTS", matches = ".+")
class ClientTest extends ClusterTest {
  @Test
  void closeEndsCallsLosesGuardsAndLeavesNoThread() throws Exception {
    client.get(name); // This starts the threads of the other client.
    Set<Thread> before = Thread.getAllStackTraces().keySet();
    LocksteadClient closing = LocksteadClient.create();
    Guard guard = closing.lock(name, NO_WAIT);
    CompletableFuture<LostReason> lost = new CompletableFuture<>();
    guard.onLost(loss -> lost.complete(loss.reason()));
    Watch watch = closing.watch(name + "/other", WatchOptions.defaults());
    watch.next();
    List<Background<?>> calls =
        List.of(
            Background.start(watch::next), Background.start(() -> closing.lock(name, LONG_WAIT)));
    awaitState(state -> state.waiters().size() == 1);
    assertEquals(List.of(), threadsSince(before).filter(thread -> !thread.isDaemon()).toList());

    closing.close();

    assertEquals(
        List.of(),
        threadsSince(before).filter(thread -> thread.getName().startsWith("lockstead-")).toList());
    calls.forEach(call -> assertInstanceOf(IllegalStateException.class, call.failure()));
    assertEquals(LostReason.EXPIRED, lost.getNow(null));
    awaitState(state -> state.waiters().isEmpty());
    assertEquals(guard.fence(), client.get(name).holders().get(0).fence());
  }

  private static Stream<Thread> threadsSince(Set<Thread> before) {
    return Thread.getAllStackTraces().keySet().stream().filter(thread -> !before.contains(thread));
  }

  @Test
  void theClientGoesOnAfterItsIoThreadHasDied() throws Exception {
    Set<Thread> before = Thread.getAllStackTraces().keySet();
    try (LocksteadClient hit = LocksteadClient.create()) {
      Guard guard = hit.lock(name, NO_WAIT);
      Thread io =
          threadsSince(before)
              .filter(thread -> thread.getName().equals("lockstead-io"))
              .findAny()
              .orElseThrow();
      io.interrupt();
      io.join();
      guard.close();
      assertEquals(List.of(), hit.get(name).holders());
    }
  }

  @Test
  void callbacksThatHangOrThrowDelayNeitherRenewalsNorOtherCallbacks() throws Exception {
    Guard broken = client.lock(name + "/broken", SHORT_TTL);
    CompletableFuture<Void> mayReturn = new CompletableFuture<>();
    CountDownLatch told = new CountDownLatch(1);
    broken.onLost(loss -> mayReturn.join());
    broken.onLost(loss -> {
      throw new IllegalStateException("a test");
    });
    broken.onLost(loss -> told.countDown());
    breakLock(broken.name(), broken.fence());
    told.await();

    try (Guard guard = client.lock(name, SHORT_TTL);
        Watch watch = client.watch(name, WatchOptions.defaults().renewals())) {
      assertEquals(Event.Type.STATE, watch.next().type());
      assertEquals(Event.Type.RENEWED, watch.next().type());
      assertTrue(guard.isHeld());
    }
    mayReturn.complete(null);
  }

  @Test
  void closingAWatchEndsTheWaitOfAnotherThread() throws Exception {
    Watch watch = client.watch(name, WatchOptions.defaults());
    watch.next();
    Background<Event> reader = Background.start(watch::next);
    while (reader.thread().getState() != Thread.State.TIMED_WAITING) {
      Thread.yield();
    }
    watch.close();
    assertNull(reader.task().get(3, SECONDS)); // Sooner than the node's next sign of life.
  }

  @Test
  void theCheckOfKeepTriesForTheWholeWait() {
    Duration wait = Duration.ofMillis(500);
    LockOptions options = NO_WAIT.keep(Duration.ofHours(1)).waitUpTo(wait);
    var settings = LocksteadClient.builder().timeout(Duration.ofMillis(1));
    try (LocksteadClient down = settings.endpoints("http://127.0.0.1:1").build()) {
      long beganNs = System.nanoTime();
      assertThrows(UnavailableException.class, () -> down.lock(name, options));
      assertTrue(System.nanoTime() - beganNs >= wait.toNanos());
    }
  }

  @Test
  void noTextShowsATokenOrAKey() throws Exception {
    Grant grant = client.acquire(name + "\nforged", NO_WAIT);
    assertFalse(grant.toString().contains(grant.token()) || grant.toString().contains("\n"));
    LocksteadClient.Builder builder =
        LocksteadClient.builder().endpoints("https://127.0.0.1:1").key("lsk_secret\r\nx: y");
    assertFalse(
        assertThrows(IllegalArgumentException.class, builder::build)
            .getMessage()
            .contains("secret"));
  }

  @Test
  void theLongestJwtFitsAKeyFileButIsNoPath(@TempDir Path folder) throws Exception {
    String jwt = "eyJ.secret-_." + "a".repeat(8_192 - 13);
    Path file = Files.writeString(folder.resolve("key"), "\ufeff" + jwt + "\r\n");
    assertEquals(jwt, new TransportCredentials(true, null, file, null).key());
    Exception refused =
        assertThrows(
            IllegalArgumentException.class,
            () -> new TransportCredentials(true, null, Path.of(jwt), null));
    assertFalse(refused.toString().contains("secret"));
  }

  @Test
  void aRefusedKeyIsReplacedByANewOneFromItsFile(@TempDir Path folder) throws Exception {
    Path file = Files.writeString(folder.resolve("key"), "lsk_old\n");
    TransportCredentials credentials = new TransportCredentials(true, null, file, null);
    assertFalse(credentials.replace("lsk_old"));
    Files.writeString(file, "lsk_new\n");
    assertTrue(credentials.replace("lsk_old"));
    assertEquals("lsk_new", credentials.key());
  }
}
