// The cancel of an acquire is sent here. It ends the open copies of the request,
// which may get a lock that no caller knows of. All times are in milliseconds.

"use strict";

const { CANCEL, deadlineOf } = require("../protocol/responses.js");
const { STALE } = require("../retry/options.js");
const { endsWithin, now } = require("../platform/clock.js");
const { UnavailableError } = require("../protocol/errors.js");

/** @typedef {import("../protocol/responses.js").Json} Json */

// The caller waits for this long, and four round trips: the program may exit next.
const WAIT_MIN = 500;

class CleanupCancel {
  #cluster;
  #queue;
  #request;

  /**
   * @param {import("../retry/cluster.js").Cluster} cluster
   * @param {import("./queue.js").CleanupQueue} queue repeats a cancel that fails
   * @param {Json} request the body of the acquire. Once it is cancelled, its id
   *   must not be used again
   */
  constructor(cluster, queue, request) {
    this.#cluster = cluster;
    this.#queue = queue;
    this.#request = request;
  }

  /**
   * For an acquire that has succeeded.
   *
   * @param {import("../protocol/responses.js").Reply} kept
   * @param {AbortSignal} [signal]
   */
  async cancelExcept(kept, signal) {
    // Nobody renews the lock meanwhile.
    const limit = Math.min(this.#wait, (deadlineOf(kept) - now()) / 8);
    await endsWithin(this.#cancel(kept.answer.fence), limit, signal);
  }

  /** For an acquire that has failed, or whose grant has come too late. */
  async cancelAll() {
    await endsWithin(this.#cancel(), this.#wait);
  }

  get #wait() {
    const roundTrips = this.#cluster.nodes.given.map((one) => one.roundTrip);
    return Math.min(WAIT_MIN + 4 * Math.max(...roundTrips), STALE);
  }

  /** @param {number} [except_fence] */
  async #cancel(except_fence) {
    const { name, names, any_of, request_id } = this.#request;
    const body = { name, names, any_of, request_id, except_fence };
    try {
      await this.#cluster.callInTurn(CANCEL, {
        body,
        timeout: this.#wait,
        // A second node is asked while the caller still waits.
        hedgeDelay: this.#wait / 2,
        background: true,
        isCleanup: true,
      });
    } catch (error) {
      if (error instanceof UnavailableError) {
        this.#queue.add(CANCEL, { body });
      }
    }
  }
}

exports.CleanupCancel = CleanupCancel;
