// One watch: streams from one endpoint after the other, each resuming where the
// last one stopped. It uses only the given endpoints, and leaves alone what
// other calls know about them. All times are in milliseconds.

"use strict";

const { WATCH } = require("../protocol/responses.js");
const {
  clearTimeout,
  performance,
  setTimeout,
} = require("../platform/builtins.js");
const { HEDGE_DELAY, PAUSE_MIN, STALE } = require("../retry/options.js");
const { refusal, UnavailableError } = require("../protocol/errors.js");
const { decode, LineTooLongError, Parser } = require("./events.js");
const { harmless } = require("../platform/log.js");
const { SILENCE_MAX, Stream } = require("./stream.js");
const { addAbortAction, removeAbortAction } = require("../platform/signals.js");

/**
 * @typedef {import("../transport/address.js").Address} Address
 * @typedef {import("../protocol/responses.js").Json} Json
 * @typedef {import("../protocol/responses.js").Verdict} Verdict
 */

// The longest pause between two rounds over the endpoints.
const PAUSE_MAX = 1_000;

class Watcher {
  #cluster;
  #endpoints;
  #query;
  #signal;
  /** The id of the last whole block. */
  #lastId;
  #lastEventId;
  #reportsOutages;
  #isDisconnected = false;
  /**
   * What each endpoint has done that was tried since the last whole block.
   *
   * @type {Map<Address, string>}
   */
  #triedInVain = new Map();
  /** Whether the current try has delivered a block. */
  #hasDelivered = false;
  /** When the first stream must have opened. */
  #deadline = 0;
  #hasWarned = false;
  /** How many tries have failed since the last stream that lasted. */
  #failures = 0;
  /** @type {Set<string | undefined>} */
  #refusedKeys = new Set();
  /**
   * The last trouble of each endpoint, since a stream last opened.
   *
   * @type {Map<Address, Verdict>}
   */
  #troubles = new Map();
  #hasOpened = false;
  /** Ends the stream or the pause that is running. */
  #interrupt = () => {};

  /**
   * @param {import("../retry/cluster.js").Cluster} cluster
   * @param {{ name: string } | { prefix: string }} target
   * @param {import("../protocol/values.js").WatchTerms} terms
   */
  constructor(cluster, target, { renewals, outages, after, signal }) {
    this.#cluster = cluster;
    this.#endpoints = [...cluster.nodes.given];
    this.#query = new URLSearchParams(target);
    if (renewals) this.#query.set("renewals", "true");
    this.#lastId = this.#lastEventId = after;
    this.#reportsOutages = outages;
    this.#signal = signal;
  }

  /** @returns {AsyncGenerator<Json, void, undefined>} */
  async *events() {
    const { length } = this.#endpoints;
    const onAbort = () => this.#interrupt();
    this.#deadline = performance.now() + this.#cluster.timeout;
    addAbortAction(this.#signal, onAbort);
    try {
      // A random start spreads the watchers.
      for (let turn = Math.floor(Math.random() * length); ; turn++) {
        const address = this.#endpoints[turn % length];
        this.#hasDelivered = false;
        const verdict = yield* this.#ask(address);
        this.#signal?.throwIfAborted();
        this.#note(address, verdict);
        yield* this.#reportOutage();
        if (++this.#failures % length === 0) await this.#pause();
      }
    } finally {
      removeAbortAction(this.#signal, onAbort);
    }
  }

  /**
   * Yields the events of one endpoint, and returns why there are no more. If
   * the key is refused, it tries the one that is in the key file now.
   *
   * @param {Address} address
   * @returns {AsyncGenerator<Json, Verdict, undefined>}
   */
  async *#ask(address) {
    if (this.#lastId) this.#query.set("after", this.#lastId);
    for (;;) {
      this.#signal?.throwIfAborted();
      const { key } = this.#cluster;
      const { secret } = key;
      const stream = new Stream(address, this.#query, secret);
      this.#interrupt = () => stream.close();
      try {
        const verdict = await stream.open(this.#openTimeout);
        if (!verdict) return yield* this.#follow(stream);
        const code = verdict.error?.code;
        if (code !== "unauthenticated" && code !== "forbidden") return verdict;
        if (!key.other(this.#refusedKeys.add(secret))) return verdict;
      } catch (error) {
        if (!(error instanceof LineTooLongError)) throw error;
        // Every node would send the same line.
        throw unavailable(`${address.name}: ${error.message}`);
      } finally {
        stream.close();
      }
    }
  }

  /**
   * @param {Stream} stream
   * @returns {AsyncGenerator<Json, Verdict, undefined>}
   */
  async *#follow(stream) {
    this.#hasOpened = true;
    this.#refusedKeys.clear();
    this.#troubles.clear();
    const opened = performance.now();
    const parser = new Parser();
    try {
      for (let chunk; (chunk = await stream.read());) {
        for (const block of parser.blocks(chunk)) {
          this.#signal?.throwIfAborted();
          const { event, trouble } = decode(block);
          if (trouble) return { trouble };
          yield* this.#reportLife();
          this.#lastId = block.id || this.#lastId;
          this.#hasWarned = false;
          if (!event) continue;
          this.#lastEventId = this.#lastId;
          yield { ...event, id: this.#lastId };
        }
      }
      return stream.verdict;
    } finally {
      // Pauses go on growing if nodes accept and close at once.
      if (performance.now() - opened >= PAUSE_MAX) this.#failures = 0;
    }
  }

  /** Yields `disconnected` if an outage begins. */
  *#reportOutage() {
    if (!this.#reportsOutages || this.#isDisconnected) return;
    if (this.#triedInVain.size < this.#endpoints.length) return;
    this.#isDisconnected = true;
    const message = [...this.#triedInVain.values()].join("; ");
    yield { type: "disconnected", id: this.#lastEventId, message };
    this.#signal?.throwIfAborted();
  }

  /** Records a whole block, and yields `reconnected` if that ends an outage. */
  *#reportLife() {
    this.#hasDelivered = true;
    this.#triedInVain.clear();
    if (!this.#isDisconnected) return;
    this.#isDisconnected = false;
    yield { type: "reconnected", id: this.#lastEventId };
    this.#signal?.throwIfAborted();
  }

  /**
   * Records why an endpoint gives no stream, and throws if that ends the watch.
   *
   * @param {Address} address
   * @param {Verdict} verdict
   */
  #note(address, verdict) {
    const { error } = verdict;
    if (error && error.code !== "not_found") throw refusal(error);
    const said = error ? harmless(error.message) : verdict.trouble;
    const trouble = `${address.name}: ${said}`;
    const { log } = this.#cluster;
    this.#troubles.set(address, { ...verdict, trouble });
    if (this.#hasOpened && !this.#hasDelivered) {
      this.#triedInVain.set(address, trouble);
    }
    log.debug(`${WATCH} is not open: ${trouble}`);
    if (this.#allEndpoints("error")) {
      const message =
        "no node knows the path of the watch: check the paths of the endpoints";
      throw refusal({ code: "not_found", message });
    }
    if (this.#hasOpened) {
      if (this.#hasWarned) return;
      this.#hasWarned = true;
      log.warn(`a watch was interrupted, and reconnects: ${trouble}`);
      return;
    }
    const isOver = performance.now() >= this.#deadline;
    if (!isOver && !this.#allEndpoints("isMisconfigured")) return;
    const each = Array.from(this.#troubles.values(), (one) => one.trouble);
    throw unavailable(`no node could open the watch: ${each.join("; ")}`);
  }

  /** @param {"error" | "isMisconfigured"} finding */
  #allEndpoints(finding) {
    return this.#endpoints.every((one) => this.#troubles.get(one)?.[finding]);
  }

  /** How often all endpoints have failed. */
  get #rounds() {
    return Math.floor(this.#failures / this.#endpoints.length);
  }

  /**
   * How long a node may take to open a stream. It is short at first, so that a
   * node that hangs doesn't use up the timeout, and grows for slow links. The
   * last try is heard out.
   */
  get #openTimeout() {
    const timeout = Math.min(HEDGE_DELAY * 2 ** this.#rounds, SILENCE_MAX);
    const isLast = performance.now() + timeout >= this.#deadline;
    return isLast && !this.#hasOpened ? STALE : timeout;
  }

  /** @returns {Promise<void>} */
  #pause() {
    const longest = Math.min(PAUSE_MIN * 2 ** (this.#rounds - 1), PAUSE_MAX);
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, longest * (1 - Math.random() / 2));
      this.#interrupt = () => {
        clearTimeout(timer);
        resolve();
      };
    });
  }
}

/** @param {string} message */
function unavailable(message) {
  return new UnavailableError(message, { code: "unavailable" });
}

exports.Watcher = Watcher;
