// The releases and cancels that no node has answered, and that no caller waits
// for. They are repeated in the background. A chore that is dropped leaves its
// lock to expire. All times are in milliseconds.
//
// A connecting socket keeps the program running, even after unref(). So chores
// go in rounds, and between two rounds the program can exit.

"use strict";

const { setTimeout } = require("../platform/builtins.js");
const { now } = require("../platform/clock.js");
const { UnavailableError } = require("../protocol/errors.js");
const { outsideTask } = require("../registry/task.js");

/**
 * @typedef {import("../retry/loop.js").CallOptions} CallOptions
 *
 * @typedef {object} Chore
 * @property {string} path
 * @property {CallOptions} options
 * @property {number} since
 */

const QUEUE_MAX = 10_000;
const AT_ONCE_MAX = 8;
// For this long a chore starts new tries. Then it makes room for the next one.
const TURN = 1_000;
// The pause after a round without any answer.
const PAUSE = 1_000;
// Far above the usual TTL, because no lock expires during an outage.
const AGE_MAX = 3_600_000;

class Chores {
  #cluster;
  /**
   * The next one comes first. It stays here while it is under way.
   *
   * @type {Set<Chore>}
   */
  #queue = new Set();
  #isWorking = false;

  /** @param {import("../retry/cluster.js").Cluster} cluster */
  constructor(cluster) {
    this.#cluster = cluster;
  }

  /**
   * @param {string} path
   * @param {CallOptions} options
   */
  add(path, options) {
    if (this.#queue.size >= QUEUE_MAX) return;
    this.#queue.add({ path, options, since: now() });
    if (!this.#isWorking) outsideTask(() => this.#work());
  }

  /** Runs until the queue is empty. */
  async #work() {
    this.#isWorking = true;
    let [pause, count] = [0, AT_ONCE_MAX];
    while (this.#queue.size > 0) {
      await new Promise((resolve) => setTimeout(resolve, pause).unref());
      const round = this.#first(count);
      const answered = await Promise.all(round.map((one) => this.#try(one)));
      for (const [index, chore] of round.entries()) {
        this.#queue.delete(chore);
        if (!answered[index]) this.#queue.add(chore);
      }
      // In an outage, one chore is enough to find out when it is over.
      [pause, count] = answered.includes(true) ? [0, AT_ONCE_MAX] : [PAUSE, 1];
    }
    this.#isWorking = false;
  }

  /**
   * Drops the chores at the front that are too old, and returns the next ones.
   *
   * @param {number} count
   */
  #first(count) {
    const [first, time] = [/** @type {Chore[]} */ ([]), now()];
    for (const chore of this.#queue) {
      if (time - chore.since >= AGE_MAX) this.#queue.delete(chore);
      else if (first.push(chore) === count) break;
    }
    return first;
  }

  /**
   * Says whether a node has answered.
   *
   * @param {Chore} chore
   */
  async #try({ path, options }) {
    const how = { timeout: TURN, background: true, isChore: true };
    try {
      await this.#cluster.call(path, { ...options, ...how });
    } catch (error) {
      if (error instanceof UnavailableError) return false;
    }
    return true;
  }
}

exports.Chores = Chores;
