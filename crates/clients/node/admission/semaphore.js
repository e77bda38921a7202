// A limited number of places, and a FIFO queue for them. All times are in
// milliseconds.
//
// Nobody is queued unless a place is taken, so a `leave` is always to come.

"use strict";

const {
  clearTimeout,
  performance,
  setTimeout,
} = require("../platform/builtins.js");
const { TIMER_MAX } = require("../platform/clock.js");
const { addAbortAction, removeAbortAction } = require("../platform/signals.js");

class Semaphore {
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

  get isEmpty() {
    return this.#taken === 0;
  }

  get isFull() {
    return this.hasQueue || !this.#hasRoom;
  }

  /** Takes a place if one is free, and says whether it has. */
  tryEnter() {
    if (this.isFull) return false;
    this.#taken += 1;
    return true;
  }

  /**
   * Queues after `tryEnter` has failed. Says whether the caller has got a place
   * before the time limit or an abort.
   *
   * @param {() => number} until the time limit, by performance.now(). It may rise
   * @param {{ signal?: AbortSignal, background?: boolean }} options
   * @returns {Promise<boolean>}
   */
  queue(until, { signal, background }) {
    return new Promise((resolve) => {
      if (signal?.aborted) return resolve(false);
      const admit = () => end(true);
      const stop = () => end(false);
      /** @param {boolean} hasPlace */
      const end = (hasPlace) => {
        this.#queue.delete(admit);
        clearTimeout(timer);
        removeAbortAction(signal, stop);
        resolve(hasPlace);
      };
      /** @type {NodeJS.Timeout | undefined} */
      let timer;
      const checkTime = () => {
        const left = Math.ceil(until() - performance.now());
        if (left <= 0) return stop();
        timer = setTimeout(checkTime, Math.min(left, TIMER_MAX));
        if (background) timer.unref();
      };
      addAbortAction(signal, stop);
      this.#queue.add(admit);
      checkTime();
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

exports.Semaphore = Semaphore;
