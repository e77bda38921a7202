"use strict";

const { doneInWords, inWords } = require("./holders.js");
const { printable } = require("../platform/log.js");

/** @typedef {import("./responses.js").Json} Json */

class LocksteadError extends Error {
  name = "LocksteadError";

  /**
   * @param {string} message
   * @param {Json} details
   */
  constructor(message, details) {
    super(message);
    Object.assign(this, details);
  }
}

class HeldError extends LocksteadError {
  name = "HeldError";
}

class AlreadyDoneError extends HeldError {
  name = "AlreadyDoneError";
}

class NotHolderError extends LocksteadError {
  name = "NotHolderError";
}

class RefusedError extends LocksteadError {
  name = "RefusedError";
}

class UnavailableError extends LocksteadError {
  name = "UnavailableError";
}

/**
 * Makes an error of the one that a node answered about the lock `asked`, which
 * may be the first of a `pool`.
 *
 * @param {Json} error
 * @param {string} [asked]
 * @param {string[]} [pool]
 */
function refusal(error, asked, pool) {
  const { code, message, holders = [], hold_off_ms = 0, max } = error;
  if (code === "not_holder") {
    return new NotHolderError(printable(message), { code });
  }
  if (code === "already_done") return alreadyDone({ ...error, name: asked });
  // After a restore nothing is granted for a while, and nobody holds the lock.
  if (code !== "done" && (code !== "held" || hold_off_ms > 0)) {
    const hasMax = Number.isInteger(max) && max > 0;
    return new RefusedError(message, hasMax ? { code, max } : { code });
  }
  /** @type {Json} */
  const lock = { name: asked, ...error, holders };
  const left = holders.map(
    (/** @type {Json} */ holder) => holder.expires_in_ms,
  );
  const lead = pool ? "no lock of the pool is free; " : "";
  return new HeldError(lead + inWords(lock, message), {
    code,
    lockName: lock.name,
    holders: lock.holders,
    holderCount: lock.holder_count,
    permitsTaken: lock.permits_taken,
    expiresIn: left.length > 0 ? Math.max(...left) : undefined,
    ...(error.paused && { paused: pauseReason(error) }),
    ...(error.period && { period: new Date(error.period) }),
    ...(error.holder_period && { holderPeriod: new Date(error.holder_period) }),
  });
}

/** @param {Json} error */
function alreadyDone(error) {
  return new AlreadyDoneError(doneInWords(error), {
    code: error.code,
    lockName: error.name,
    holders: [],
    holderCount: 0,
    permitsTaken: 0,
    period: new Date(error.period),
    nextPeriod: new Date(error.next_period),
    lastSuccess: error.last_success,
    lateBy: error.late_ms,
    otherSchedule: error.other_schedule,
    paused: pauseReason(error),
  });
}

/** @param {Json} error */
function pauseReason({ paused }) {
  return paused ? paused.reason || "no reason was given" : undefined;
}

exports.AlreadyDoneError = AlreadyDoneError;
exports.HeldError = HeldError;
exports.LocksteadError = LocksteadError;
exports.NotHolderError = NotHolderError;
exports.refusal = refusal;
exports.RefusedError = RefusedError;
exports.UnavailableError = UnavailableError;
