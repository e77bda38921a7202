// The bounds on the calls that a client has under way. Further callers queue
// here, in order, where they cost no connection. All times are in milliseconds.
//
// Acquires have one semaphore. Releases and cancels have another, so that they
// never wait for an acquire. Renewals have none.

"use strict";

const { performance } = require("../platform/builtins.js");
const { UnavailableError } = require("../protocol/errors.js");
const { StallMeter } = require("./stalls.js");
const { AdmissionLimit } = require("./limit.js");
const { Semaphore } = require("./semaphore.js");

// A client with more acquires open than this is busy.
const QUIET_ACQUIRES_MAX = 8;
// A place would be wasted on an acquire that has less time left than this.
const ANSWER_TIME = 1_000;
// Even a call without a timeout may queue for this long.
const QUEUE_TIME_MIN = 1_000;
const RELEASE_PLACES_MIN = 64;

class Admission {
  limit = new AdmissionLimit();
  acquires = new Semaphore(() => this.limit.size);
  stalls = new StallMeter(
    () => this.acquires.hasQueue || this.#releases.hasQueue,
  );
  /** The acquires that are queued here, have a place, or wait at a node. */
  open = 0;
  /**
   * The latest trouble of an acquire since the last answer.
   *
   * @type {string | undefined}
   */
  trouble;
  // With more places than the acquires have, releases keep up with the grants.
  #releases = new Semaphore(() =>
    Math.max(2 * this.limit.size, RELEASE_PLACES_MIN),
  );

  /**
   * Makes a release, or a call of a clean-up, when it has a place.
   *
   * @template Result
   * @param {() => Promise<Result>} call
   * @param {{ timeout: number, background?: boolean, mayBeLate?: boolean }} options
   */
  async release(call, { timeout, background, mayBeLate }) {
    const semaphore = this.#releases;
    if (!semaphore.tryEnter()) {
      this.stalls.start();
      const end = performance.now() + Math.max(timeout, QUEUE_TIME_MIN);
      const before = this.stalls.blocked;
      const until = () =>
        end + (mayBeLate ? this.stalls.excusedSince(before) : 0);
      if (!(await semaphore.queue(until, { background }))) {
        throw unsent("releases", this.trouble);
      }
    }
    try {
      const result = await call();
      this.stalls.noteAnswer();
      return result;
    } finally {
      semaphore.leave();
    }
  }
}

/** One open acquire. It must be closed, whether it has got a place or not. */
class AdmissionEntry {
  /** Whether the client had many acquires open when this one came. */
  isBusy;
  hasPlace;
  #admission;
  /** @type {number | undefined} */
  #began;
  /** What the stall meter showed when the request began. */
  #blockedBefore = 0;

  /** @param {Admission} admission */
  constructor(admission) {
    this.#admission = admission;
    this.isBusy = ++admission.open > QUIET_ACQUIRES_MAX;
    this.hasPlace = admission.acquires.tryEnter();
  }

  /**
   * Waits for a place, if it has got none at once. Resolves to the time
   * that the caller gets back, because the event loop was blocked.
   *
   * @param {number} time how long the caller has left
   * @param {AbortSignal} [signal]
   */
  async queue(time, signal) {
    const { acquires, stalls } = this.#admission;
    const until =
      performance.now() + Math.max(time - ANSWER_TIME, QUEUE_TIME_MIN);
    stalls.start();
    const before = stalls.blocked;
    const excused = () => stalls.excusedSince(before);
    this.hasPlace = await acquires.queue(() => until + excused(), { signal });
    signal?.throwIfAborted();
    if (!this.hasPlace) throw unsent("acquires", this.#admission.trouble);
    return excused();
  }

  /** Starts the clock. A wait for an earlier release is no slow answer. */
  begin() {
    this.#began = performance.now();
    this.#blockedBefore = this.#admission.stalls.blocked;
  }

  /** @param {string} trouble for the callers that are turned away */
  noteTrouble(trouble) {
    this.#admission.trouble = trouble;
  }

  /**
   * Gives up the place, because the lock was granted or found held.
   *
   * @param {import("../protocol/responses.js").Json} [grant]
   */
  noteAnswer(grant) {
    if (!this.hasPlace || this.#began === undefined) return;
    const { limit, acquires } = this.#admission;
    if (grant) limit.noteGrant(grant);
    limit.noteAnswer(this.#began, performance.now(), acquires, this.#blocked);
    this.#admission.trouble = undefined;
    this.#admission.stalls.noteAnswer();
    this.#leave();
  }

  /** Gives up the place, because the acquire has failed. */
  noteFailure() {
    if (this.hasPlace && this.#began !== undefined) {
      this.#admission.limit.halveIfSlow(
        this.#began,
        performance.now(),
        this.#blocked,
      );
    }
    this.#leave();
  }

  /** Gives up the place. Waiters at a node would otherwise block free locks. */
  beginWait() {
    this.#leave();
  }

  close() {
    this.#leave();
    this.#admission.open -= 1;
  }

  get #blocked() {
    return this.#admission.stalls.blocked - this.#blockedBefore;
  }

  #leave() {
    if (!this.hasPlace) return;
    this.hasPlace = false;
    this.#admission.acquires.leave();
  }
}

/**
 * @param {"acquires" | "releases"} calls
 * @param {string | undefined} trouble
 */
function unsent(calls, trouble) {
  const message =
    "nothing was sent, because the cluster is overloaded or down: " +
    `it has not kept up with the earlier ${calls} of this client` +
    (trouble ? ` (${trouble})` : "");
  return new UnavailableError(message, { code: "unavailable" });
}

exports.Admission = Admission;
exports.AdmissionEntry = AdmissionEntry;
