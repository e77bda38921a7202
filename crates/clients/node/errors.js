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

/** Makes an error of the one that a node answered. */
export function refusal(error) {
  const { code, message, holders = [], hold_off_ms = 0, allowed } = error;
  if (code === "not_holder") return new NotHolderError(message, { code });
  // After a restore nothing is granted for a while, and nobody holds the lock.
  if (code !== "done" && (code !== "held" || hold_off_ms > 0)) {
    return new RefusedError(message, allowed ? { code, allowed } : { code });
  }
  const left = holders.map((holder) => holder.expires_in_ms);
  const expiresIn = left.length > 0 ? Math.max(...left) : undefined;
  const who = holders.length > 0 ? inWords(holders[0]) : message;
  return new HeldError(who, { code, holders, expiresIn });
}

/** Says who has a lock, and since when or until when. */
function inWords({ metadata, owner, cooldown, done, ...times }) {
  const { program, host, pid } = metadata ?? {};
  let who = program || (owner ? `"${owner}"` : "an unnamed client");
  if (host) who += ` on ${host}`;
  if (pid) who += ` (pid ${pid})`;
  const seconds = Math.floor(times.expires_in_ms / 1_000);
  const minutes = Math.floor(seconds / 60);
  const hours = Math.floor(minutes / 60);
  const freeIn = hours > 0 ? `${hours} h ${minutes % 60} min` : `${seconds} s`;
  let text = `the lock is held by ${who} since ${times.acquired_at}`;
  if (done) text = `the work was done by ${who}; free in ${freeIn}`;
  if (cooldown) text = `the lock was lost by ${who}; free in ${freeIn}`;
  // No label may steer a terminal.
  return text.replace(/[\p{C}\p{Zl}\p{Zp}]/gu, "?");
}
