// The bound on the callers with the same request that wait at the nodes, where
// each needs a connection. Further callers queue here, in order.

"use strict";

const { HeldError, RefusedError } = require("../protocol/errors.js");
const { Semaphore } = require("./semaphore.js");

const WAITERS_MAX = 128;
const EXTRAS_MAX = 128;

class Waiters {
  /** @type {Map<string, Semaphore>} */
  #semaphores = new Map();
  /**
   * The callers that have bypassed a full semaphore: one for each list of holds. In
   * its queue they would hide a deadlock from the leader.
   *
   * @type {Set<string>}
   */
  #extras = new Set();
  /**
   * For each semaphore, the latest refusal of a caller that has bypassed it.
   *
   * @type {WeakMap<Semaphore, Error>}
   */
  #refusals = new WeakMap();

  /**
   * Runs an acquire at its turn, or else at the end of its wait: only a node can
   * say that the lock is held.
   *
   * @template Result
   * @param {{ names: string[], isPool: boolean, permits: number, limit: number, owner?: string, holdersMax: number }} claim
   * @param {import("../protocol/values.js").Terms} terms
   * @param {string} holds the header `lockstead-holds`
   * @param {number} waitEnd by performance.now()
   * @param {(how?: { skipsWait: true, onAdmitted: () => void }) => Promise<Result>} acquire
   */
  async run(claim, { due, unlessDone, signal }, holds, waitEnd, acquire) {
    const { names, isPool, permits, limit, owner } = claim;
    const locks = [[...names].sort(), isPool, permits, limit];
    // With the owner, a nested acquire never queues behind callers that wait for
    // its lock.
    const key = JSON.stringify([locks, owner, due?.schedule, unlessDone]);
    const ahead = this.#semaphores.get(key);
    // If the callers ahead can't fill the lock, only a node can say that it is full.
    if (claim.holdersMax > WAITERS_MAX && ahead?.isFull) {
      // A refusal from now on counts for this caller too. Otherwise the tries of
      // a crowd would hold up the client's other acquires.
      const earlier = this.#refusals.get(ahead);
      const onAdmitted = () => {
        const latest = this.#refusals.get(ahead);
        if (latest !== earlier) throw latest;
      };
      try {
        return await acquire({ skipsWait: true, onAdmitted });
      } catch (error) {
        const isRefusal =
          error instanceof HeldError || error instanceof RefusedError;
        if (!isRefusal) throw error;
        this.#refusals.set(ahead, error);
      }
    }
    const semaphore =
      this.#semaphores.get(key) ?? new Semaphore(() => WAITERS_MAX);
    this.#semaphores.set(key, semaphore);
    if (!semaphore.tryEnter()) {
      const extra = key + holds;
      const hasFence = /\d/.test(holds);
      const hasRoom = this.#extras.size < EXTRAS_MAX;
      if (hasFence && hasRoom && !this.#extras.has(extra)) {
        this.#extras.add(extra);
        return acquire().finally(() => this.#extras.delete(extra));
      }
      if (!(await semaphore.queue(() => waitEnd, { signal }))) return acquire();
    }
    try {
      return await acquire();
    } finally {
      semaphore.leave();
      if (semaphore.isEmpty) this.#semaphores.delete(key);
    }
  }
}

exports.Waiters = Waiters;
