// The number of acquires that a client may have under way. Like TCP's congestion
// window, it grows while answers are quick, and is halved when they are slow.
// All times are in milliseconds.

"use strict";

const SIZE_MIN = 16;
const SIZE_FIRST = 64;
const SIZE_MAX = 2_048;
// One quick answer adds this, so the limit grows by a quarter in a round trip.
const STEP = 0.25;
// An answer may always take this much longer than the quickest one.
const DELAY_MIN = 100;
// The quickest time rises this many times slower than the clock, so that a
// longer route becomes normal.
const FORGETTING = 50;
// That rise ends here. Otherwise a lasting overload would become normal too.
const FORGOTTEN_MAX = 500;
// An answer may take this many commits more. On a slow disk an acquire waits
// for earlier commits too, however few are under way.
const COMMITS_PER_ANSWER = 3;
// The longest commit that counts. A repeated grant looks like a longer one.
const COMMIT_MAX = 400;

class Limit {
  size = SIZE_FIRST;
  /** The shortest time of the recent answers. */
  #quickest = 0;
  /** @type {number | undefined} */
  #answeredAt;
  #halvedAt = -Infinity;
  #commit = 0;

  /**
   * Takes in how long a commit takes: that much of the TTL is gone when the
   * node responds.
   *
   * @param {import("./answers.js").Json} grant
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
   * @param {{ hasQueue: boolean }} line
   */
  noteAnswer(began, at, { hasQueue }) {
    const took = at - began;
    if (this.#answeredAt === undefined || took <= this.#quickest) {
      this.#quickest = took;
    } else {
      const risen = this.#quickest + (at - this.#answeredAt) / FORGETTING;
      const capped = Math.min(took, risen, FORGOTTEN_MAX);
      this.#quickest = Math.max(this.#quickest, capped);
    }
    this.#answeredAt = at;
    if (this.halveIfSlow(began, at)) return;
    if (hasQueue || this.size < SIZE_FIRST) {
      this.size = Math.min(this.size + STEP, SIZE_MAX);
    }
  }

  /**
   * Says whether an acquire was slow. All that were under way together halve
   * the limit only once.
   *
   * @param {number} began
   * @param {number} at when it was answered, or failed
   */
  halveIfSlow(began, at) {
    const allowed = this.#quickest + Math.max(DELAY_MIN, this.#quickest / 2);
    const isSlow = at - began > allowed + COMMITS_PER_ANSWER * this.#commit;
    if (isSlow && began >= this.#halvedAt) {
      this.size = Math.max(this.size / 2, SIZE_MIN);
      this.#halvedAt = at;
    }
    return isSlow;
  }
}

exports.Limit = Limit;
