package lockstead;

import java.time.Duration;
import java.time.Instant;
import java.time.ZoneId;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import org.jspecify.annotations.Nullable;

/**
 * The options of an acquire. They are immutable: each method returns a changed copy.
 *
 * <p>The cluster checks the ranges, and its refusal is a {@link RefusedException}. Options that
 * don't go together may also be an {@link IllegalArgumentException} from the acquire.
 */
public final class LockOptions {
  private static final long TTL_MS_DEFAULT = 30_000;
  private static final LockOptions DEFAULTS =
      new LockOptions(Map.of(), Map.of(), List.of(), 0, 0, false);

  /** The options that go into the request as they are, by their names in the HTTP API. */
  private final Map<String, Object> fields;

  private final Map<String, String> labels;
  private final List<String> also;
  private final long waitMs;
  private final long keepMs;
  private final boolean outlastsClient;

  private LockOptions(
      Map<String, Object> fields,
      Map<String, String> labels,
      List<String> also,
      long waitMs,
      long keepMs,
      boolean outlastsClient) {
    this.fields = fields;
    this.labels = labels;
    this.also = also;
    this.waitMs = waitMs;
    this.keepMs = keepMs;
    this.outlastsClient = outlastsClient;
  }

  /** One exclusive lock with a TTL of 30 s, and no wait. */
  public static LockOptions defaults() {
    return DEFAULTS;
  }

  /**
   * How long the lock lasts without a renewal: from 100 ms to the cluster's maximum, a day by
   * default.
   */
  public LockOptions ttl(Duration ttl) {
    return with("ttl_ms", Clock.toPositiveMs("ttl", ttl));
  }

  /**
   * How long to wait in the queue if the lock is held. {@code ChronoUnit.FOREVER.getDuration()}
   * works.
   */
  public LockOptions waitUpTo(Duration wait) {
    return new LockOptions(fields, labels, also, Clock.toMs("wait", wait), keepMs, outlastsClient);
  }

  /**
   * If the lock expires or is broken, it stays taken for this much longer. A release frees it at
   * once.
   */
  public LockOptions delay(Duration delay) {
    long delayMs = Clock.toMs("delay", delay);
    return with("delay_ms", delayMs == 0 ? null : delayMs);
  }

  /**
   * Makes the lock re-entrant for this name. Threads and programs with the same owner don't exclude
   * each other.
   */
  public LockOptions owner(String owner) {
    return with("owner", Objects.requireNonNull(owner));
  }

  /**
   * Adds a label that others see, besides {@code host}, {@code pid} and {@code program}. Its value
   * is cut after 256 bytes. Set {@code standby} to {@code true} if you wait only to take over.
   */
  public LockOptions label(String name, String value) {
    Map<String, String> changed = new HashMap<>(labels);
    changed.put(name, value);
    return new LockOptions(fields, Map.copyOf(changed), also, waitMs, keepMs, outlastsClient);
  }

  /** Holds the lock beside any number of other shared holders. */
  public LockOptions shared() {
    return with("mode", "shared");
  }

  /** Makes the lock a semaphore, whose holders may take so many permits together. */
  public LockOptions limit(int limit) {
    return with("limit", (long) limit);
  }

  /** How many permits of a semaphore to take. The default is 1. */
  public LockOptions permits(int permits) {
    return with("permits", (long) permits);
  }

  /** Further locks to take in the same step. You get all of them or none. */
  public LockOptions also(List<String> names) {
    return new LockOptions(fields, labels, List.copyOf(names), waitMs, keepMs, outlastsClient);
  }

  /**
   * Makes {@link Guard#done} keep the lock until this long after its grant. Others with this option
   * then stop waiting. A length that the cluster won't grant is refused before the work starts.
   */
  public LockOptions keep(Duration length) {
    return new LockOptions(
        fields, labels, also, waitMs, Clock.toMs("keep", length), outlastsClient);
  }

  /**
   * Makes the lock a job that succeeds once in each period of this cron expression. It starts
   * nothing.
   */
  public LockOptions schedule(String cron) {
    return with("schedule", Objects.requireNonNull(cron));
  }

  /**
   * The time zone of the schedule, such as Europe/Berlin or GMT+8. The default is the one that cron
   * uses on this host. If a timer of the JVM starts the job, pass {@code ZoneId.systemDefault()}.
   *
   * <p>The client warns if the host's zone and the JVM's give the job different periods.
   */
  public LockOptions zone(ZoneId zone) {
    return with("zone", TimeZones.nameOf(zone));
  }

  /** The time that picks the period of the schedule. The default is the time of the call. */
  public LockOptions at(Instant at) {
    return with("at", at.toString());
  }

  private LockOptions with(String field, @Nullable Object value) {
    Map<String, Object> changed = new HashMap<>(fields);
    changed.compute(field, (name, old) -> value);
    return new LockOptions(Map.copyOf(changed), labels, also, waitMs, keepMs, outlastsClient);
  }

  LockOptions outlastingClient() {
    return new LockOptions(fields, labels, also, waitMs, keepMs, true);
  }

  boolean outlastsClient() {
    return outlastsClient;
  }

  Map<String, Object> fields() {
    return fields;
  }

  boolean has(String field) {
    return fields.containsKey(field);
  }

  boolean isExclusive() {
    return !has("mode") && !has("limit") && !has("permits");
  }

  Map<String, String> labels() {
    return labels;
  }

  List<String> also() {
    return also;
  }

  long ttlMs() {
    return (Long) fields.getOrDefault("ttl_ms", TTL_MS_DEFAULT);
  }

  long waitMs() {
    return waitMs;
  }

  long keepMs() {
    return keepMs;
  }
}
