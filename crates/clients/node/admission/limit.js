// The number of acquires that a client may have under way. Like TCP's congestion
// window, it grows while answers are quick, and is halved when they are slow.
// All times are in milliseconds.

"use strict";

const SIZE_MIN = 16;
const SIZE_FIRST = 64;
const SIZE_MAX = 2_048;
// One quick answer adds this, so the limit grows by a quarter in a round trip.
const STEP = 0.25;
// An answer may always take this long. That leaves room for a route that gets
// longer, and is well below the second after which a request is sent again. On
// very long links, it may take 1.5 times as long as the quickest one.
const SLOW_FROM = 500;
// An answer may take this many commits more. On a slow disk an acquire waits
// for earlier commits too, however few are under way.
const COMMITS_PER_ANSWER = 3;
// The longest commit that counts. A repeated grant looks like a longer one.
const COMMIT_MAX = 400;

class AdmissionLimit {
  size = SIZE_FIRST;
  /** @type {number | undefined} */
  #quickest;
  #halvedAt = -Infinity;
  #commit = 0;

  /**
   * Takes in how long a commit takes: that much of the TTL is gone when the
   * node responds.
   *
   * @param {import("../protocol/responses.js").Json} grant
   */
  noteGrant({ ttl_ms, expires_in_ms }) {
    this.#commit = Math.min(Math.max(ttl_ms - expires_in_ms, 0), COMMIT_MAX);
  }

  /**
   * The limit grows beyond its first size only while callers are queued. Only
   * then do the answers show that the cluster can take so much.
   *
   * @param {number} began when the acquire began
   * @param {number} at when it was answered
   * @param {{ hasQueue: boolean }} semaphore
   * @param {number} blocked see `halveIfSlow`
   */
  noteAnswer(began, at, { hasQueue }, blocked = 0) {
    const took = at - began;
    this.#quickest = Math.min(this.#quickest ?? took, took);
    if (this.#isSlow(took)) {
      this.halveIfSlow(began, at, blocked);
    } else if (hasQueue || this.size < SIZE_FIRST) {
      this.size = Math.min(this.size + STEP, SIZE_MAX);
    }
  }

  /**
   * All acquires that were under way together halve the limit only once.
   *
   * @param {number} began
   * @param {number} at when it was answered, or failed
   * @param {number} blocked for how long the event loop was blocked meanwhile,
   *   which is not the cluster's fault
   */
  halveIfSlow(began, at, blocked) {
    if (this.#isSlow(at - began - blocked) && began >= this.#halvedAt) {
      this.size = Math.max(this.size / 2, SIZE_MIN);
      this.#halvedAt = at;
    }
  }

  /** @param {number} took */
  #isSlow(took) {
    const allowed = Math.max(SLOW_FROM, 1.5 * (this.#quickest ?? 0));
    return took > allowed + COMMITS_PER_ANSWER * this.#commit;
  }
}

exports.AdmissionLimit = AdmissionLimit;
