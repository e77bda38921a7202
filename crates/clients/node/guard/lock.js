// The guard of a held lock, and its release.

"use strict";

const { RELEASE, RENEW } = require("../protocol/responses.js");
const { checkForSuspend, now } = require("../platform/clock.js");
const { NotHolderError, UnavailableError } = require("../protocol/errors.js");
const { releaseDone } = require("../jobs/jobs.js");
const { keepRefused, TTL_MIN } = require("./keep.js");
const { checkKeep, requireExclusive } = require("../protocol/checks.js");

/**
 * @typedef {import("../renewer/hold.js").Lease} Lease
 * @typedef {import("./keep.js").Refusal} Refusal
 * @typedef {"done" | "failed"} Result
 */

/** @type {FinalizationRegistry<Lease>} */
const dropped = new FinalizationRegistry((lease) => lease.drop());

class Lock {
  #cluster;
  #cleanupQueue;
  #lease;
  #share;
  #hasOwner;
  #delay;
  #since = now();
  /** @type {Promise<void> | undefined} */
  #released;

  /**
   * @param {object} shared
   * @param {import("../retry/cluster.js").Cluster} shared.cluster
   * @param {import("../cleanup/queue.js").CleanupQueue} shared.cleanupQueue
   * @param {Lease} lease
   * @param {import("../protocol/responses.js").Json} grant
   * @param {import("../protocol/values.js").Terms} terms
   */
  constructor(
    { cluster, cleanupQueue },
    lease,
    grant,
    { also, shared, limit, due, owner, delay },
  ) {
    this.name = lease.proof.name;
    this.names = Object.freeze([this.name, ...also]);
    this.fence = grant.fence;
    if (due) {
      this.period = new Date(grant.period);
      this.nextPeriod = new Date(grant.next_period);
    }
    this.#cluster = cluster;
    this.#cleanupQueue = cleanupQueue;
    this.#lease = lease;
    this.#share = { shared, limit };
    this.#hasOwner = owner !== undefined;
    this.#delay = delay;
    dropped.register(this, lease, lease);
  }

  // A getter keeps the secret out of logs.
  get token() {
    return this.#lease.proof.token;
  }

  get signal() {
    this.#lease.checkDeadline();
    return this.#lease.signal;
  }

  get lostReason() {
    this.#lease.checkDeadline();
    return this.#lease.lostReason;
  }

  get held() {
    return this.validFor > 0;
  }

  get validFor() {
    checkForSuspend();
    return this.#lease.validFor;
  }

  release() {
    return (this.#released ??= this.#release());
  }

  /** @param {unknown} length */
  async keep(length) {
    const keep = checkKeep(length);
    if (keep > 0) requireExclusive("keep", this.#share);
    if (keep > 0 && this.period)
      throw new TypeError("keep can't be used with schedule: use done()");
    await (this.#released ??= this.#release({ keep }));
  }

  done() {
    return this.#endRun("done");
  }

  fail() {
    return this.#endRun("failed");
  }

  async [Symbol.asyncDispose]() {
    try {
      await this.release();
    } catch (error) {
      // A caller that retried after this error would do the work twice.
      if (!(error instanceof UnavailableError)) throw error;
    }
  }

  /** @param {Result} result */
  async #endRun(result) {
    if (!this.period) {
      throw new TypeError(
        "done() and fail() need a lock with a schedule: use release()",
      );
    }
    await (this.#released ??= this.#release({ result }));
  }

  /** @param {{ keep?: number, result?: Result }} how */
  async #release({ keep = 0, result } = {}) {
    const lease = this.#lease;
    const { aborted: lost, reason } = this.signal;
    const { validFor } = lease;
    const left = Math.round(keep - (now() - this.#since));
    lease.isKeepTried = left >= TTL_MIN;
    lease.end();
    dropped.unregister(lease);
    try {
      if (lost) throw reason;
      if (result === "done") {
        await releaseDone(this.#cluster, lease, this.fence, validFor);
      } else if (lease.isKeepTried) {
        await this.#keep(keep, left, validFor);
      } else {
        const body = { ...lease.proof, result };
        const mayBeLate = lease.heldToken.claim.owner === undefined;
        const options = { body, done: {}, mayBeLate };
        const send = () => this.#cluster.callInTurn(RELEASE, options);
        await lease.heldToken.release(send, lease.deadline);
      }
    } catch (error) {
      if (!lease.isKeepTried) this.#afterFailedRelease(error, result);
      if (lease.lostReason || !(error instanceof NotHolderError)) throw error;
      throw lease.recordLoss("not_holder", error.message);
    }
  }

  /**
   * No lock expires during an outage. So afterwards the cluster may still count
   * this one, and it would be in everybody's way for a whole TTL.
   *
   * @param {unknown} error
   * @param {Result} [result]
   */
  #afterFailedRelease(error, result) {
    const { lostReason, proof } = this.#lease;
    const isUnanswered = error instanceof UnavailableError;
    if (isUnanswered) {
      const name = JSON.stringify(this.name);
      this.#cluster.log.warn(
        `the lock ${name} is not released yet: ${error.message}`,
      );
    }
    // Another program with that owner may have the token by then.
    if (this.#hasOwner) return;
    // The release of a lost lock would skip its delay.
    if (!isUnanswered && (lostReason !== "expired" || (this.#delay ?? 0) > 0))
      return;
    // A run that has lost its lock is no success.
    const body = {
      ...proof,
      result: lostReason && this.period ? "failed" : result,
    };
    this.#cleanupQueue.add(RELEASE, { body });
  }

  /**
   * @param {number} keep
   * @param {number} left
   * @param {number} timeout
   */
  async #keep(keep, left, timeout) {
    const { proof, hedgeDelay, heldToken } = this.#lease;
    heldToken.keepUntil(now() + left);
    const options = { timeout, hedgeDelay, persists: true };
    const markDone = (/** @type {number | undefined} */ ttl) => {
      const body = { ...proof, ttl_ms: ttl, done: true };
      return this.#cluster.call(RENEW, { ...options, body });
    };
    try {
      await markDone(left);
    } catch (error) {
      const { code, max } = /** @type {Refusal} */ (error);
      if (code !== "invalid_ttl") throw error;
      // The work is done, so the other machines must not start it at once.
      await markDone(max);
      throw keepRefused(keep, max);
    }
  }
}

exports.Lock = Lock;
