package lockstead;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.nio.ByteBuffer;
import java.nio.CharBuffer;
import java.security.SecureRandom;
import java.time.Instant;
import java.util.HashMap;
import java.util.HashSet;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Function;
import java.util.function.LongSupplier;
import org.jspecify.annotations.Nullable;

/**
 * One acquire, from the caller's call to a grant or an error.
 *
 * <ol>
 *   <li>All requests have the same request ID, so that together they get at most one grant.
 *   <li>If the cluster may have a grant, a wait or a place for that ID that the caller doesn't get,
 *       the ID is cancelled and never used again.
 * </ol>
 */
final class AcquireCall {
  private static final long POLL_MS_MAX = 5_000;

  /** The wait of a request that borrows a connection. */
  private static final long BRIEF_POLL_MS = 5;

  private static final long LATE_MS_MAX = 300_000;
  private static final int LABEL_BYTES_MAX = 256;
  private static final SecureRandom RANDOM = new SecureRandom();

  private final Context context;
  private final Admission admission;
  private final Claim claim;
  private final Registry.Acquire pending;
  private final Map<String, Object> fields;
  private final String holds;
  private final long begunMs = Clock.nowMs();
  private final long deadlineMs;

  /** No request waits until the caller has joined its group in {@link AdmissionWaiters}. */
  private long waitUntilMs = begunMs;

  private boolean isQuiet;
  private boolean isBorrowing;
  private boolean isContinued;
  private boolean hasCheckedSelfWait;

  /** The leader keeps a place in the queue for the present request ID. */
  private boolean hasPlace;

  /** The parts of a client that all its acquires share. */
  record Context(
      RetryNodes cluster,
      Admission admission,
      CleanupCancel cancel,
      Function<Thread, List<RegistryLease>> leasesOf,
      Map<String, String> labels) {}

  /** A nested acquire sends no labels, because they would replace those of the outer one. */
  AcquireCall(Context context, Claim claim, Registry.Acquire pending) {
    this.context = context;
    admission = context.admission();
    this.claim = claim;
    this.pending = pending;
    LockOptions options = claim.options();
    deadlineMs = begunMs + options.waitMs() + context.cluster().timeoutMs;
    holds = options.waitMs() > 0 ? RegistryCallerHolds.ofThisThread() : "";
    fields = claim.target();
    fields.putAll(options.fields());
    if (options.has("owner")) {
      // The nodes then refuse the late releases of this owner's earlier uses.
      fields.put("new_use", true);
    }
    if (options.keepMs() > 0) {
      fields.put("unless_done", true);
    }
    if (options.has("schedule")) {
      fields.putAll(JobsZone.defaultFor(claim.name(), options));
      fields.putIfAbsent("at", Instant.now().toString());
    }
    if (!pending.entry.isHeld()) {
      Map<String, String> labels = new HashMap<>(context.labels());
      labels.putAll(options.labels());
      labels.replaceAll((name, value) -> shorten(value));
      fields.put("metadata", labels);
    }
  }

  private static String shorten(String value) {
    CharBuffer text = CharBuffer.wrap(value);
    if (3 * value.length() <= LABEL_BYTES_MAX) {
      return value;
    }
    UTF_8.newEncoder().encode(text, ByteBuffer.allocate(LABEL_BYTES_MAX), true);
    return value.substring(0, text.position());
  }

  /** Returns a grant whose deadline has not passed, and that has not crossed a release. */
  Reply run() throws InterruptedException {
    if (claim.options().waitMs() == 0) {
      return runInTurn();
    }
    if (admission.waiters.mayHaveRoom(claim)) {
      try {
        return runInTurn();
      } catch (HeldException | RefusedException e) {
        Log.debug("waiting in the client after: " + e.getMessage());
      }
    }
    waitUntilMs = begunMs + claim.options().waitMs();
    return admission.waiters.run(claim, holds, waitUntilMs, this::runInTurn);
  }

  private Reply runInTurn() throws InterruptedException {
    isQuiet = admission.begin();
    try {
      while (true) {
        Reply granted = runWithNewId();
        if (granted != null) {
          String token = granted.body().string("token");
          if (!claim.options().has("owner") || !pending.isRevoked(token)) {
            return granted;
          }
          pending.awaitRelease(token, deadlineMs);
        } else if (Clock.nowMs() >= deadlineMs) {
          throw new UnavailableException(
              "each grant arrived after its time was over: raise the ttl");
        }
      }
    } finally {
      admission.end();
    }
  }

  /** Returns null if the grant came too late. */
  private @Nullable Reply runWithNewId() throws InterruptedException {
    byte[] random = new byte[16];
    RANDOM.nextBytes(random);
    String requestId = HexFormat.of().formatHex(random);
    fields.put("request_id", requestId);
    RetryLoop loop = new RetryLoop(context.cluster(), deadlineMs);
    Reply granted = null;
    boolean isLate = false;
    try {
      Reply reply = poll(loop);
      Jobs.logWarnings(claim.name(), reply.body());
      if (!reply.isSuccess()) {
        throw refusal(reply);
      }
      isLate = reply.deadlineMs() <= Clock.nowMs();
      granted = isLate ? null : reply;
      return granted;
    } finally {
      if (isLate || hasPlace || loop.mayHaveTakenEffect()) {
        context.cancel().send(claim, requestId, granted);
      }
    }
  }

  /**
   * Asks until the lock is granted, the wait is over, or the cluster refuses for another reason.
   */
  private Reply poll(RetryLoop loop) throws InterruptedException {
    // A busy client first tries without a wait, so that a free lock needs no connection of its own.
    Reply reply =
        isQuiet && Clock.nowMs() < waitUntilMs
            ? pollOnce(loop)
            : admission.admit(loop, () -> request(0));
    while (true) {
      hasPlace = reply.is("held") && isContinued;
      if (reply.is("held") && (!hasPlace || Clock.nowMs() - begunMs >= POLL_MS_MAX / 2)) {
        warnIfWaitingForItself();
      }
      if (!hasPlace) {
        return reply;
      }
      reply = pollOnce(loop);
    }
  }

  private Reply pollOnce(RetryLoop loop) throws InterruptedException {
    Reply reply =
        loop.ask(() -> {
          isBorrowing = loop.isStarved() && admission.waiters.mayBorrow();
          return request(isBorrowing ? BRIEF_POLL_MS : POLL_MS_MAX);
        });
    if (isBorrowing) {
      admission.waiters.endBorrowing();
    }
    return reply;
  }

  private Request request(long pollMsMax) {
    long nowMs = Clock.nowMs();
    long leftMs = Math.max(waitUntilMs - nowMs, 0);
    long waitMs = Math.min(leftMs, pollMsMax);
    Map<String, Object> body = new HashMap<>(fields);
    body.put("wait_ms", waitMs);
    // The time to connect must not cost a waiter its place.
    body.put("queued_ms", (LongSupplier) () -> Clock.nowMs() - begunMs);
    isContinued = leftMs > waitMs;
    if (isContinued) {
      body.put("continued", true);
    }
    Request.Rank inCrowd =
        waitMs > BRIEF_POLL_MS ? Request.Rank.WAITER_IN_CROWD : Request.Rank.ACQUIRE_IN_CROWD;
    return Request.acquire(body, isQuiet ? Request.Rank.USUAL : inCrowd, waitMs > 0 ? holds : "");
  }

  private LocksteadException refusal(Reply reply) {
    Json error = reply.body();
    if (reply.is("already_done")) {
      String job = "the job " + Text.quote(claim.name()) + " is already done, but ";
      error
          .optional("other_schedule")
          .ifPresent(other ->
              Log.warn(
                  job
                      + "it last ran with the schedule "
                      + Text.quote(other)
                      + ": use the same one on all hosts"));
      if (error.number("late_ms") > LATE_MS_MAX && !claim.options().has("at")) {
        Log.warn(
            job
                + "it was started "
                + Text.length(error.number("late_ms"))
                + " into its period: check that the schedule matches its timer");
      }
    }
    // After a restore the cluster says "held" although nobody has the lock.
    boolean isHeld =
        reply.is("already_done")
            || reply.is("done")
            || (reply.is("held") && error.number("hold_off_ms") == 0);
    return isHeld ? new HeldException(claim, reply) : reply.exception();
  }

  /** It looks at all of the client's locks, so it runs once, and only after a wait in vain. */
  private void warnIfWaitingForItself() {
    if (hasCheckedSelfWait || claim.options().waitMs() == 0) {
      return;
    }
    hasCheckedSelfWait = true;
    if (!fitsBeside(context.leasesOf().apply(Thread.currentThread()))) {
      Log.warn(
          "the lock "
              + Text.quote(claim.name())
              + " is already held by this thread, which now waits for itself:"
              + " use reentrantLock, or give both calls the same owner and terms");
    }
  }

  /** Whether the cluster could grant the claim while these holds last. */
  private boolean fitsBeside(List<RegistryLease> holds) {
    return claim.isPool()
        ? claim.names().stream().anyMatch(name -> fitsBeside(holds, name))
        : claim.names().stream().allMatch(name -> fitsBeside(holds, name));
  }

  private boolean fitsBeside(List<RegistryLease> holds, String name) {
    Claim.Terms asked = claim.terms();
    long permits = asked.permits();
    long limit = asked.limit();
    Set<Long> counted = new HashSet<>();
    for (RegistryLease hold : holds) {
      Claim.Terms held = hold.claim.terms();
      if (hold.grant.names().contains(name) && counted.add(hold.grant.fence())) {
        if (!asked.owner().isEmpty() && asked.owner().equals(held.owner())) {
          return asked.equals(held); // An owner has at most one hold of a lock.
        }
        permits += held.permits();
        limit = Math.min(limit, held.limit());
      }
    }
    return counted.isEmpty() || permits <= limit;
  }
}
