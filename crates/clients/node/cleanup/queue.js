// The queue of releases and cancels that no node has answered, and that no caller
// waits for. They are repeated in the background. If a task is dropped, its lock
// is left to expire. All times are in milliseconds.
//
// A connecting socket keeps the program running, even after unref(). So the tasks
// run in rounds, and between two rounds the program can exit.

"use strict";

const { setTimeout } = require("../platform/builtins.js");
const { now } = require("../platform/clock.js");
const { UnavailableError } = require("../protocol/errors.js");
const { outsideTask } = require("../registry/task.js");

/**
 * @typedef {import("../retry/options.js").RetryOptions} RetryOptions
 *
 * @typedef {object} CleanupTask
 * @property {string} path
 * @property {RetryOptions} options
 * @property {number} since
 */

const QUEUE_MAX = 10_000;
const AT_ONCE_MAX = 8;
// For this long a task starts new tries. Then it makes room for the next one.
const TURN = 1_000;
// The pause after a round without any answer.
const PAUSE = 1_000;
// Far above the usual TTL, because no lock expires during an outage.
const AGE_MAX = 3_600_000;

class CleanupQueue {
  #cluster;
  /**
   * The next one comes first. It stays here while it is under way.
   *
   * @type {Set<CleanupTask>}
   */
  #queue = new Set();
  #isWorking = false;

  /** @param {import("../retry/cluster.js").Cluster} cluster */
  constructor(cluster) {
    this.#cluster = cluster;
  }

  /**
   * @param {string} path
   * @param {RetryOptions} options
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
      for (const [index, task] of round.entries()) {
        this.#queue.delete(task);
        if (!answered[index]) this.#queue.add(task);
      }
      // In an outage, one task is enough to find out when it is over.
      [pause, count] = answered.includes(true) ? [0, AT_ONCE_MAX] : [PAUSE, 1];
    }
    this.#isWorking = false;
  }

  /**
   * Drops the tasks at the front that are too old, and returns the next ones.
   *
   * @param {number} count
   */
  #first(count) {
    const [first, time] = [/** @type {CleanupTask[]} */ ([]), now()];
    for (const task of this.#queue) {
      if (time - task.since >= AGE_MAX) this.#queue.delete(task);
      else if (first.push(task) === count) break;
    }
    return first;
  }

  /**
   * Says whether a node has answered.
   *
   * @param {CleanupTask} task
   */
  async #try({ path, options }) {
    const how = { timeout: TURN, background: true, isCleanup: true };
    try {
      await this.#cluster.call(path, { ...options, ...how });
    } catch (error) {
      if (error instanceof UnavailableError) return false;
    }
    return true;
  }
}

exports.CleanupQueue = CleanupQueue;
