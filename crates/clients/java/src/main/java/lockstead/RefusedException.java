package lockstead;

/**
 * The request is wrong, the key doesn't allow it, or the cluster grants no locks now. Do what the
 * message says.
 */
public final class RefusedException extends LocksteadException {
  private static final long serialVersionUID = 1;

  private final String code;

  RefusedException(String code, String message) {
    super(message);
    this.code = code;
  }

  /** The error code of the HTTP API, such as {@code forbidden}. */
  public String code() {
    return code;
  }
}
