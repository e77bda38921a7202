package lockstead;

import java.net.InetAddress;
import java.net.UnknownHostException;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import javax.net.ssl.SNIHostName;

/**
 * The host of a node, and its IP addresses. The last ones are kept, so that a DNS outage costs no
 * lock. Each new connection still asks for the name, so a node that has moved is found.
 */
final class TransportDns {
  /** How long a look-up may take before the last addresses are used. */
  private static final long HEAD_START_MS = 250;

  /** An IPv6 address has no brackets here. */
  final String name;

  private final boolean isIpAddress;
  private volatile List<InetAddress> addresses = List.of();
  private volatile boolean isLookingUp;
  private CompletableFuture<?> known = new CompletableFuture<>();
  private long begunMs;

  TransportDns(String inUrl) {
    name = inUrl.replaceAll("[\\[\\]]", "");
    isIpAddress = inUrl.startsWith("[") || inUrl.matches("[\\d.]+");
  }

  /** The name for TLS's server name indication, which takes no IP address. */
  Optional<SNIHostName> serverName() {
    try {
      return isIpAddress
          ? Optional.empty()
          : Optional.of(new SNIHostName(name.replaceFirst("\\.$", "")));
    } catch (IllegalArgumentException notAllowedThere) {
      return Optional.empty();
    }
  }

  /** The last ones that were found. */
  List<InetAddress> addresses() {
    return addresses;
  }

  /**
   * The future completes when {@link #addresses} is worth reading. All callers share one look-up.
   */
  synchronized CompletableFuture<?> lookUp(Threads threads) {
    if (isLookingUp) {
      boolean isOverdue = !addresses.isEmpty() && Clock.nowMs() >= begunMs + HEAD_START_MS;
      return isOverdue ? CompletableFuture.completedFuture(null) : known;
    }
    CompletableFuture<?> result = new CompletableFuture<>();
    known = result;
    begunMs = Clock.nowMs();
    isLookingUp = true;
    if (isIpAddress) {
      resolve(result);
      return result;
    }
    try {
      threads.run(() -> resolve(result));
      if (!addresses.isEmpty()) {
        threads.after(HEAD_START_MS, () -> result.complete(null));
      }
    } catch (OutOfMemoryError noThread) {
      isLookingUp = false;
      result.complete(null);
    }
    return result;
  }

  private void resolve(CompletableFuture<?> result) {
    try {
      addresses = List.of(InetAddress.getAllByName(name));
    } catch (UnknownHostException e) {
      Log.debug("can't resolve " + name + ", so its known addresses stay");
    } finally {
      isLookingUp = false;
      result.complete(null);
    }
  }
}
