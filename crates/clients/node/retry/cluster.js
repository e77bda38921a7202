// What the calls of one client share: the addresses, the key, the limits, and
// the id of the cluster. All times are in milliseconds.

"use strict";

const { Nodes } = require("./nodes.js");
const { Admission } = require("../admission/admission.js");
const { judge, LIVEZ } = require("../protocol/responses.js");
const { performance } = require("../platform/builtins.js");
const { RetryLoop } = require("./loop.js");
const { afterTurns } = require("../platform/clock.js");
const { Exchange } = require("../transport/exchange.js");
const { trusting } = require("../transport/credentials.js");

/**
 * @typedef {import("../transport/address.js").Address} Address
 * @typedef {import("../protocol/responses.js").Verdict} Verdict
 */

const HINT_CHECK_MAX = 6_000;
const HINT_CHECK_PAUSE = 1_000;

class Cluster {
  /**
   * The id that the first node has answered with.
   *
   * @type {string | undefined}
   */
  id;
  admission = new Admission();
  /** When a waiter borrowed a connection that it has not given back yet. */
  borrowedAt = -Infinity;
  /** @type {Set<() => void>} */
  #hintWanted = new Set();
  /** @type {{ hint: Address, exchange: Exchange } | undefined} */
  #hintCheck;

  /**
   * @param {URL[]} urls
   * @param {object} options
   * @param {number} options.timeout
   * @param {import("../transport/credentials.js").Key} options.key
   * @param {string | URL | undefined} options.ca
   * @param {import("../platform/log.js").Log} options.log
   */
  constructor(urls, { timeout, key, ca, log }) {
    const secure = urls[0].protocol === "https:";
    if (key.secret && !secure) {
      throw new TypeError(
        "a key is only sent over https: use https endpoints, or no key (see LOCKSTEAD_KEY)",
      );
    }
    const trusted = secure && ca ? trusting(ca) : undefined;
    this.nodes = new Nodes(urls, trusted);
    this.timeout = timeout;
    this.key = key;
    this.log = log;
  }

  /**
   * Resolves to the reply that decided the call.
   *
   * @param {string} path
   * @param {import("./options.js").RetryOptions} [options]
   */
  call(path, options = {}) {
    return new RetryLoop(this, path, options).reply;
  }

  /**
   * As `call`, for a release or a clean-up. It queues while many of those are
   * under way, and that time counts towards the timeout.
   *
   * @param {string} path
   * @param {import("./options.js").RetryOptions} options
   */
  callInTurn(path, options) {
    const started = performance.now();
    const call = () => this.call(path, { ...options, started });
    const { timeout = this.timeout, background, mayBeLate } = options;
    return this.admission.release(call, { timeout, background, mayBeLate });
  }

  /**
   * False only if the two are known to be different clusters.
   *
   * @param {Cluster} other
   */
  mayBe(other) {
    return !this.id || !other.id || this.id === other.id;
  }

  /** @param {string | undefined} key */
  headers(key) {
    /** @type {Record<string, string>} */
    const headers = {};
    if (key) headers.authorization = `Bearer ${key}`;
    if (this.id) headers["lockstead-cluster"] = this.id;
    return headers;
  }

  /**
   * Takes in what a response says about the cluster. One from another cluster
   * decides nothing about a lock, so its verdict is replaced.
   *
   * @param {Address} address
   * @param {Verdict} verdict
   * @returns {Verdict}
   */
  learn(address, verdict) {
    const { cluster, leader, error } = verdict;
    if (!cluster) return verdict;
    this.id ??= cluster;
    if (cluster === this.id && error?.code !== "wrong_cluster") {
      if (leader) this.nodes.leaderIs(leader);
      return verdict;
    }
    if (address.isHint) {
      return { trouble: "it belongs to another cluster", isUnchanged: true };
    }
    const message =
      `${address.name} belongs to another cluster than the node that answered first: ` +
      "check the endpoints. After a restore from a backup, start this program again";
    return { error: { code: "wrong_cluster", message } };
  }

  /**
   * A node that doesn't know a path has got it with the endpoint's prefix, as
   * in `http://10.0.0.1:7401/v1`. Says whether to ask again without it.
   *
   * @param {Address} address
   * @param {number} asked when the refused request was sent
   */
  dropPrefix(address, asked) {
    if (address.prefix) {
      this.log.mistake(`the path of the endpoint ${address.name} is ignored`);
      address.prefix = "";
      address.prefixDroppedAt = performance.now();
    }
    return asked < address.prefixDroppedAt;
  }

  /**
   * Checks whether the leader's address leads to our cluster from here, and
   * calls `wake` if it does. No call waits for this, and it sends no secret.
   *
   * @param {() => void} wake
   */
  wantHint(wake) {
    const { hint } = this.nodes;
    if (!hint || hint.isVerified) return;
    this.#hintWanted.add(wake);
    if (this.#hintCheck?.hint === hint) return;
    if (performance.now() - hint.checkFailedAt < HINT_CHECK_PAUSE) return;
    // The check of an earlier leader may hang.
    this.#hintCheck?.exchange.close();
    this.#checkHint(hint);
  }

  /** @param {() => void} wake as given to `wantHint` */
  forgetHint(wake) {
    if (!this.#hintWanted.delete(wake) || this.#hintWanted.size > 0) return;
    // A socket that is still connecting would keep the program running.
    this.#hintCheck?.exchange.close();
    this.#hintCheck = undefined;
  }

  /** @param {Address} hint */
  async #checkHint(hint) {
    const exchange = new Exchange(hint, LIVEZ, { background: true });
    const check = { hint, exchange };
    this.#hintCheck = check;
    const cancel = afterTurns(HINT_CHECK_MAX, () => exchange.close());
    const { answer, cluster } = judge(await exchange.outcome, LIVEZ);
    cancel();
    if (this.#hintCheck !== check) return;
    this.#hintCheck = undefined;
    if (answer && cluster === this.id) {
      this.nodes.answered(hint);
      for (const wake of [...this.#hintWanted]) wake();
    } else {
      hint.checkFailedAt = performance.now();
      this.log.debug(`the leader can't be reached at ${hint.name}`);
    }
  }
}

exports.Cluster = Cluster;
