package lockstead.spring;

import static java.util.concurrent.TimeUnit.SECONDS;

import java.util.Objects;
import java.util.UUID;
import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.ReadWriteLock;
import java.util.concurrent.locks.ReentrantReadWriteLock;
import lockstead.FencedLock;
import lockstead.LockOptions;
import lockstead.LocksteadClient;
import lockstead.internal.AdapterAccess;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;
import org.springframework.integration.support.locks.LockRegistry;

/**
 * Spring Integration's {@link LockRegistry}. Its locks can be cast to {@link FencedLock}: they
 * renew themselves, and the registry keeps nothing for a key.
 *
 * <p>It also serves a {@link LockRegistryLeaderInitiator}. Candidates wait as standbys, and log a
 * warning if they can't take part. A leader that loses its lock is interrupted, which revokes it at
 * once. In {@code onGranted}, {@code obtain(role)} is the leader's lock, with its fencing token.
 *
 * <p>The interrupt is cleared before {@code onRevoked} runs.
 *
 * <p>Make the registry a bean. Then a leader frees its lock at shutdown, before the client is
 * closed.
 */
// LockRegistry has a type parameter only since version 7. With version 6, reflection on a class
// that names one would throw. So the class is raw, and the factories return the full type.
@SuppressWarnings("rawtypes")
public final class LocksteadLockRegistry implements LockRegistry, DisposableBean {
  private static final String SELECTOR =
      LockRegistryLeaderInitiator.class.getName() + "$LeaderSelector";

  /** Enough to see past a few proxies around the registry. */
  private static final int FRAMES_MAX = 32;

  private static final long STOP_SECONDS_MAX = 5;

  private final LocksteadClient client;
  private final String prefix;
  private final LockOptions options;

  /** Each candidate has the read lock while it waits or leads. */
  private final ReadWriteLock candidates = new ReentrantReadWriteLock();

  private LocksteadLockRegistry(LocksteadClient client, String prefix, LockOptions options) {
    this.client = client;
    this.prefix = Objects.requireNonNull(prefix);
    this.options = options;
    client.reentrantLock(prefix, options); // Wrong options fail now, not at the first lock.
  }

  /** A registry whose locks have a TTL of 30 s. A lock's name is the prefix and then the key. */
  public static LockRegistry<Lock> create(LocksteadClient client, String prefix) {
    return create(client, prefix, LockOptions.defaults());
  }

  /**
   * The same with the options {@code ttl}, {@code delay} and {@code label}.
   *
   * @throws IllegalArgumentException for any other option
   */
  @SuppressWarnings("unchecked")
  public static LockRegistry<Lock> create(
      LocksteadClient client, String prefix, LockOptions options) {
    return new LocksteadLockRegistry(client, prefix, options);
  }

  /**
   * The lock for this key. This sends no request.
   *
   * @throws IllegalArgumentException unless the key is a string, a UUID, a number or an enum
   *     constant; the text of other objects may differ between JVMs
   */
  @Override
  public Lock obtain(Object key) {
    String name = prefix + text(key);
    if (!isAskedByInitiator()) {
      return client.reentrantLock(name, AdapterAccess.get().outlastingClient(options));
    }
    return AdapterAccess.get()
        .candidate(client, name, options.label("standby", "true"), candidates.readLock());
  }

  /**
   * Waits for up to 5 s until the candidates have left. An initiator's {@code stop} only interrupts
   * its thread, which still needs the client to free the lock.
   */
  @Override
  public void destroy() throws InterruptedException {
    if (candidates.writeLock().tryLock(STOP_SECONDS_MAX, SECONDS)) {
      candidates.writeLock().unlock();
    }
  }

  private static String text(Object key) {
    if (key instanceof Enum<?> constant) {
      return constant.name();
    }
    if (key instanceof CharSequence || key instanceof UUID || key instanceof Number) {
      return key.toString();
    }
    throw new IllegalArgumentException(
        "a lock's key must be a string, a UUID, a number or an enum constant, not a "
            + key.getClass().getName());
  }

  /**
   * Only the stack tells an election from other uses. If a later Spring moves the call, a plain
   * lock still elects, and a loss revokes at the next heartbeat.
   */
  private static boolean isAskedByInitiator() {
    return StackWalker.getInstance()
        .walk(frames ->
            frames
                .limit(FRAMES_MAX)
                .anyMatch(frame ->
                    frame.getClassName().equals(SELECTOR)
                        && frame.getMethodName().equals("<init>")));
  }
}
