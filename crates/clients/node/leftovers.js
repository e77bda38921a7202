// The clean-up after an acquire whose tries may get a lock that no caller knows
// of. A cancel ends them. An older cluster refuses that, so there their grants
// are found and released. All times are in milliseconds.

"use strict";

const { ACQUIRE, CANCEL, deadlineOf, RELEASE } = require("./answers.js");
const { STALE } = require("./call.js");
const { endsWithin, now } = require("./clock.js");
const { UnavailableError } = require("./errors.js");
const { TTL_MIN } = require("./keep.js");

/** @typedef {import("./answers.js").Json} Json */

// The caller waits for this long, and four round trips: the program may exit next.
const WAIT_MIN = 500;

class Leftovers {
  #cluster;
  #request;
  /** @type {Json[]} */
  #grants = [];

  /**
   * @param {import("./cluster.js").Cluster} cluster
   * @param {Json} request the body of the acquire. Once it is cancelled, its id
   *   must not be used again
   */
  constructor(cluster, request) {
    this.#cluster = cluster;
    this.#request = request;
  }

  /** @param {Json} grant one that has come after the end of the call */
  note(grant) {
    this.#grants.push(grant);
  }

  /**
   * For an acquire that has succeeded.
   *
   * @param {import("./answers.js").Reply} kept
   * @param {AbortSignal} [signal]
   */
  async cancelExcept(kept, signal) {
    const { fence } = kept.answer;
    // Nobody renews the lock meanwhile.
    const limit = Math.min(this.#wait, (deadlineOf(kept) - now()) / 8);
    const work = this.#cancel(fence, () => this.#releaseGrants(fence));
    await endsWithin(work, limit, signal);
  }

  /**
   * For an acquire that has failed.
   *
   * @param {Json} [unused] its grant, if that has come too late
   */
  async cancelAll(unused) {
    if (unused) this.note(unused);
    const work = this.#cancel(undefined, async () => {
      if (!unused) await this.#search();
      await this.#releaseGrants();
    });
    await endsWithin(work, this.#wait);
  }

  get #wait() {
    const roundTrips = this.#cluster.addresses.given.map(
      (one) => one.roundTrip,
    );
    return Math.min(WAIT_MIN + 4 * Math.max(...roundTrips), STALE);
  }

  /**
   * @param {number | undefined} except_fence
   * @param {() => Promise<unknown>} giveBack what takes the place of a refused
   *   cancel. It never rejects
   */
  async #cancel(except_fence, giveBack) {
    const { name, names, any_of, request_id, owner } = this.#request;
    const body = { name, names, any_of, request_id, except_fence };
    const options = { body, isRecent: true };
    // A grant with an owner is never released unasked: another program with that
    // owner may have got it too, and count on it.
    const onRefusal = owner === undefined ? giveBack : undefined;
    try {
      await this.#cluster.callInTurn(CANCEL, {
        ...options,
        timeout: this.#wait,
        // A second node is asked while the caller still waits.
        patience: this.#wait / 2,
        background: true,
        isChore: true,
      });
    } catch (error) {
      if (!(error instanceof UnavailableError)) await onRefusal?.();
      else this.#cluster.chores.add(CANCEL, options, onRefusal);
    }
  }

  /** Finds a grant whose answer is missing: the same request gets it again. */
  async #search() {
    // If there was none, this takes the lock, so it asks for as little as it can.
    const body = { ...this.#request, ttl_ms: TTL_MIN, delay_ms: undefined };
    await this.#cluster.callInTurn(ACQUIRE, { body, background: true }).then(
      ({ answer }) => this.note(answer),
      () => {},
    );
  }

  /**
   * If a release fails, the TTL ends the lock.
   *
   * @param {number} [keptFence]
   */
  #releaseGrants(keptFence) {
    const grants = new Map(this.#grants.map((grant) => [grant.fence, grant]));
    grants.delete(keptFence);
    const releases = Array.from(grants.values(), ({ name, token }) =>
      this.#cluster.callInTurn(RELEASE, {
        body: { name, token },
        background: true,
      }),
    );
    return Promise.allSettled(releases);
  }
}

exports.Leftovers = Leftovers;
