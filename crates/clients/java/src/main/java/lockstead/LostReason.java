package lockstead;

/** The reason for the loss of a lock. Later versions may add more. */
public enum LostReason {
  /** No renewal has succeeded in time, or the client was closed. */
  EXPIRED,
  /** The lock was broken, or somebody else has released it. */
  NOT_HOLDER,
  /** The endpoints now lead to another cluster. */
  WRONG_CLUSTER
}
