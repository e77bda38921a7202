package lockstead;

/** An error of a call to the cluster. Its message is for people, and never has a token or a key. */
public abstract class LocksteadException extends RuntimeException {
  private static final long serialVersionUID = 1;

  LocksteadException(String message) {
    super(message);
  }
}
