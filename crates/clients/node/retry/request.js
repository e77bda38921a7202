// The request that a retry loop sends, and the changes that cure some refusals.

"use strict";

const { ACQUIRE, CANCEL, namesOf } = require("../protocol/responses.js");

class Request {
  #cluster;
  #path;
  /** @type {Set<string | undefined>} */
  #refusedKeys = new Set();

  /**
   * @param {import("./cluster.js").Cluster} cluster
   * @param {string} path
   * @param {import("../protocol/responses.js").Json} [body]
   */
  constructor(cluster, path, body) {
    this.#cluster = cluster;
    this.#path = path;
    this.body = body;
    this.key = cluster.key.secret;
  }

  /** The lock that the answer must be about, if there is one. */
  get name() {
    return this.body && this.#path !== CANCEL
      ? namesOf(this.body)[0]
      : undefined;
  }

  /** @returns {string[] | undefined} */
  get pool() {
    return this.#path === ACQUIRE ? this.body?.any_of : undefined;
  }

  /**
   * Changes the request if that may cure a refusal, and says whether it has.
   *
   * @param {import("./options.js").Try} attempt
   * @param {NonNullable<import("../protocol/responses.js").Verdict["error"]>} error
   */
  mend({ address, key, started }, { code }) {
    if (code === "not_found") return this.#cluster.dropPrefix(address, started);
    if (code !== "unauthenticated" && code !== "forbidden") return false;
    const other = this.#cluster.key.other(this.#refusedKeys.add(key));
    this.key = other ?? this.key;
    return other !== undefined;
  }
}

exports.Request = Request;
