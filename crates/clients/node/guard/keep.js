// The limit that a cluster has for `keep`.

"use strict";

const { RENEW } = require("../protocol/responses.js");
const { RefusedError, UnavailableError } = require("../protocol/errors.js");

/** A lock can't be held for less. */
const TTL_MIN = 100;
// No lock has this token, so a renewal with it changes nothing.
const NO_TOKEN = "0".repeat(32);

/** Finds a `keep` that is too long before the work, and not after it. */
class KeepCheck {
  #cluster;
  #longestPassed = TTL_MIN - 1;

  /** @param {import("../retry/cluster.js").Cluster} cluster */
  constructor(cluster) {
    this.#cluster = cluster;
  }

  /**
   * @param {string} name
   * @param {number} keep
   * @param {import("../retry/options.js").RetryOptions} options the time of the acquire
   */
  async check(name, keep, options) {
    if (keep <= this.#longestPassed) return;
    const body = { name, token: NO_TOKEN, ttl_ms: keep, done: true };
    try {
      await this.#cluster.call(RENEW, { ...options, body });
    } catch (error) {
      options.signal?.throwIfAborted();
      if (error instanceof UnavailableError) throw error;
      const { code, max } = /** @type {Refusal} */ (error);
      if (code === "invalid_ttl") throw keepRefused(keep, max);
      // The acquire meets any other refusal too, and reports it.
      if (code !== "not_holder") return;
      this.#longestPassed = Math.max(this.#longestPassed, keep);
    }
  }
}

/** @typedef {Error & { code?: string, max?: number }} Refusal */

/**
 * @param {number} keep
 * @param {number | undefined} longest the longest TTL of the cluster
 */
function keepRefused(keep, longest) {
  const message =
    `a keep of ${keep} ms is longer than the longest ttl of this cluster` +
    (longest ? ` (${longest} ms)` : "") +
    ": use a shorter one, or start the nodes with a higher --ttl-max-ms";
  return new RefusedError(message, { code: "invalid_ttl" });
}

exports.KeepCheck = KeepCheck;
exports.keepRefused = keepRefused;
exports.TTL_MIN = TTL_MIN;
