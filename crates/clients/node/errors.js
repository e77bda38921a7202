import { completeLock, inWords } from "./holders.js";

export class LocksteadError extends Error {
  name = "LocksteadError";

  constructor(message, details) {
    super(message);
    Object.assign(this, details);
  }
}

export class HeldError extends LocksteadError {
  name = "HeldError";
}

export class NotHolderError extends LocksteadError {
  name = "NotHolderError";
}

export class RefusedError extends LocksteadError {
  name = "RefusedError";
}

export class UnavailableError extends LocksteadError {
  name = "UnavailableError";
}

/** Makes an error of the one that a node answered about the lock `asked`. */
export function refusal(error, asked) {
  const { code, message, holders = [], hold_off_ms = 0, allowed } = error;
  if (code === "not_holder") return new NotHolderError(message, { code });
  // After a restore nothing is granted for a while, and nobody holds the lock.
  if (code !== "done" && (code !== "held" || hold_off_ms > 0)) {
    return new RefusedError(message, allowed ? { code, allowed } : { code });
  }
  const lock = completeLock({ ...error, name: error.name ?? asked, holders });
  const left = holders.map((holder) => holder.expires_in_ms);
  return new HeldError(inWords(lock, message), {
    code,
    lockName: lock.name,
    holders: lock.holders,
    holderCount: lock.holder_count,
    permitsTaken: lock.permits_taken,
    expiresIn: left.length > 0 ? Math.max(...left) : undefined,
  });
}
