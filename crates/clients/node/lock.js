"use strict";

const { RELEASE, RENEW } = require("./answers.js");
const { now } = require("./clock.js");
const { NotHolderError, UnavailableError } = require("./errors.js");
const { releaseDone } = require("./jobs.js");
const { keepRefused, longestTtl, TTL_MIN } = require("./keep.js");
const { checkKeep, requireExclusive } = require("./options.js");

const dropped = new FinalizationRegistry((lease) => lease.drop());

class Lock {
  #cluster;
  #lease;
  #share;
  #since = now();
  #released;

  constructor(cluster, lease, grant, { also, shared, limit, due }) {
    this.name = lease.proof.name;
    this.names = Object.freeze([this.name, ...also]);
    this.fence = grant.fence;
    if (due) {
      this.period = new Date(grant.period);
      this.nextPeriod = new Date(grant.next_period);
    }
    this.#cluster = cluster;
    this.#lease = lease;
    this.#share = { shared, limit };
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
    return this.#lease.validFor;
  }

  release() {
    return (this.#released ??= this.#release());
  }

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
      // If no node answers, the TTL ends the lock.
      if (!(error instanceof UnavailableError)) throw error;
    }
  }

  async #endRun(result) {
    if (!this.period) {
      throw new TypeError(
        "done() and fail() need a lock with a schedule: use release()",
      );
    }
    await (this.#released ??= this.#release({ result }));
  }

  async #release({ keep = 0, result } = {}) {
    const { aborted: lost, reason } = this.signal;
    const { validFor } = this;
    this.#lease.end();
    dropped.unregister(this.#lease);
    // A run that has lost its lock is no success.
    const body = {
      ...this.#lease.proof,
      result: result && lost ? "failed" : result,
    };
    const options = { body, done: {}, background: lost };
    const { holding } = this.#lease;
    const send = () => this.#cluster.callInTurn(RELEASE, options);
    if (lost) {
      // The cluster may keep a lock for longer than its holder can count on it.
      holding.release(() => send().catch(() => {}));
      throw reason;
    }
    if (result === "done")
      return releaseDone(this.#cluster, this.#lease, this.fence, validFor);
    const left = Math.round(keep - (now() - this.#since));
    try {
      if (left >= TTL_MIN) await this.#keep(keep, left, validFor);
      else await holding.release(send);
    } catch (error) {
      if (!(error instanceof NotHolderError)) throw error;
      throw this.#lease.recordLoss("not_holder", error.message);
    }
  }

  async #keep(keep, left, timeout) {
    const { proof, patience, holding } = this.#lease;
    holding.keepUntil(now() + left);
    const options = { timeout, patience, persists: true };
    const markDone = (ttl) => {
      const body = { ...proof, ttl_ms: ttl, done: true };
      return this.#cluster.call(RENEW, { ...options, body });
    };
    try {
      await markDone(left);
    } catch (error) {
      if (error.code !== "invalid_ttl") throw error;
      // The work is done, so the other machines must not start it at once.
      await markDone(longestTtl(error.allowed));
      throw keepRefused(keep, error.allowed);
    }
  }
}

exports.Lock = Lock;
