import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;

import lockstead.LocksteadClient;
import lockstead.shedlock.LocksteadLockProvider;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.test.support.AbstractExtensibleLockProviderIntegrationTest;
import org.junit.jupiter.api.AfterEach;

/** ShedLock's own tests for a provider. test_jar.py says which are left out. */
class ProviderKitTest extends AbstractExtensibleLockProviderIntegrationTest {
  private final LocksteadClient client = LocksteadClient.create();
  private final LocksteadLockProvider provider = new LocksteadLockProvider(client, "");

  @AfterEach
  void close() {
    provider.close();
    client.close();
  }

  @Override
  protected ExtensibleLockProvider getLockProvider() {
    return provider;
  }

  @Override
  protected void assertUnlocked(String name) {
    assertEquals(0, holdersOf(name));
  }

  @Override
  protected void assertLocked(String name) {
    assertEquals(1, holdersOf(name));
  }

  private int holdersOf(String name) {
    return assertDoesNotThrow(() -> client.get(name)).holders().size();
  }
}
