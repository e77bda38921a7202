package lockstead.internal;

import java.util.Objects;
import java.util.concurrent.locks.Lock;
import lockstead.FencedLock;
import lockstead.LockOptions;
import lockstead.LocksteadClient;
import org.jspecify.annotations.Nullable;

/** The calls that the adapters need beyond the client's API. They are in other packages. */
public abstract class AdapterAccess {
  private static volatile @Nullable AdapterAccess installed;

  /** {@link LocksteadClient} does this before it makes its first instance. */
  public static void install(AdapterAccess access) {
    installed = access;
  }

  public static AdapterAccess get() {
    return Objects.requireNonNull(installed);
  }

  /** A lock with these options is still renewed after the client's close, until it is unlocked. */
  public abstract LockOptions outlastingClient(LockOptions options);

  /**
   * The lock of a candidate in an election. Its thread has {@code presence} while it waits or
   * leads.
   */
  public abstract FencedLock candidate(
      LocksteadClient client, String name, LockOptions options, Lock presence);
}
