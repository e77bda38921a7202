package lockstead;

/**
 * No node has responded in time. The message says what each one did. Check the addresses and the
 * cluster.
 */
public final class UnavailableException extends LocksteadException {
  private static final long serialVersionUID = 1;

  UnavailableException(String message) {
    super(message);
  }
}
