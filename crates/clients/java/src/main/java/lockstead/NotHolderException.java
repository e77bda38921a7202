package lockstead;

/**
 * The lock is lost, and somebody else may have it. Stop, and check your last writes if no fencing
 * token guards them.
 */
public final class NotHolderException extends LocksteadException {
  private static final long serialVersionUID = 1;

  private final LostReason reason;

  NotHolderException(LostReason reason, String message) {
    super(message);
    this.reason = reason;
  }

  /** Why the lock was lost. */
  public LostReason reason() {
    return reason;
  }
}
