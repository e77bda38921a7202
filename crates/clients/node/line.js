// A limited number of places, and a FIFO queue for them. All times are in
// milliseconds.
//
// Nobody is queued unless a place is taken, so a `leave` is always to come.

"use strict";

const { clearTimeout, setTimeout } = require("./builtins.js");
const { TIMER_MAX } = require("./clock.js");

class Line {
  #size;
  #taken = 0;
  /** @type {Set<() => void>} */
  #queue = new Set();

  /** @param {() => number} size how many places there are at the moment */
  constructor(size) {
    this.#size = size;
  }

  get hasQueue() {
    return this.#queue.size > 0;
  }

  /** Takes a place if one is free, and says whether it has. */
  tryEnter() {
    if (this.hasQueue || !this.#hasRoom) return false;
    this.#taken += 1;
    return true;
  }

  /**
   * Queues after `tryEnter` has failed. Says whether the caller has got a place
   * before the time limit or an abort.
   *
   * @param {number} limit
   * @param {{ signal?: AbortSignal, background?: boolean }} options
   * @returns {Promise<boolean>}
   */
  queue(limit, { signal, background }) {
    return new Promise((resolve) => {
      if (signal?.aborted) return resolve(false);
      const admit = () => end(true);
      const stop = () => end(false);
      /** @param {boolean} hasPlace */
      const end = (hasPlace) => {
        this.#queue.delete(admit);
        clearTimeout(timer);
        signal?.removeEventListener("abort", stop);
        resolve(hasPlace);
      };
      const timer = setTimeout(stop, Math.min(limit, TIMER_MAX));
      if (background) timer.unref();
      signal?.addEventListener("abort", stop);
      this.#queue.add(admit);
    });
  }

  /** Gives a place back. */
  leave() {
    this.#taken -= 1;
    for (const admit of this.#queue) {
      if (!this.#hasRoom) return;
      this.#taken += 1;
      admit();
    }
  }

  get #hasRoom() {
    return this.#taken < Math.floor(this.#size());
  }
}

exports.Line = Line;
