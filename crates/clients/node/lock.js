import { RELEASE, RENEW } from "./answers.js";
import { now } from "./clock.js";
import { NotHolderError, UnavailableError } from "./errors.js";
import { keepRefused, longestTtl, TTL_MIN } from "./keep.js";
import { checkKeep, requireExclusive } from "./options.js";

const dropped = new FinalizationRegistry((lease) => lease.warnIfHeld());

export class Lock {
  #cluster;
  #lease;
  #share;
  #since = now();
  #released;

  constructor(cluster, lease, fence, { also, shared, limit }) {
    this.name = lease.proof.name;
    this.names = Object.freeze([this.name, ...also]);
    this.fence = fence;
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
    await (this.#released ??= this.#release(keep));
  }

  async [Symbol.asyncDispose]() {
    try {
      await this.release();
    } catch (error) {
      // If no node answers, the TTL ends the lock.
      if (!(error instanceof UnavailableError)) throw error;
    }
  }

  async #release(keep = 0) {
    const { aborted: lost, reason } = this.signal;
    const { validFor } = this;
    this.#lease.end();
    dropped.unregister(this.#lease);
    const options = { body: this.#lease.proof, done: {}, background: lost };
    if (lost) {
      // The cluster may keep a lock for longer than its holder can count on it.
      this.#cluster.call(RELEASE, options).catch(() => {});
      throw reason;
    }
    const left = Math.round(keep - (now() - this.#since));
    try {
      if (left >= TTL_MIN) await this.#keep(keep, left, validFor);
      else await this.#cluster.call(RELEASE, options);
    } catch (error) {
      if (!(error instanceof NotHolderError)) throw error;
      throw this.#lease.recordLoss("not_holder", error.message);
    }
  }

  async #keep(keep, left, timeout) {
    const { proof, patience } = this.#lease;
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
