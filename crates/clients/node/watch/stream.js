// One watch request and its response, on a connection of its own. All times
// are in milliseconds.

"use strict";

const { judge, WATCH } = require("../protocol/responses.js");
const { http, https } = require("../platform/builtins.js");
const { afterTurns } = require("../platform/clock.js");

/**
 * @typedef {import("../protocol/responses.js").Verdict} Verdict
 * @typedef {import("../protocol/responses.js").Failure} Failure
 */

// A node sends a sign of life at least every 5 s.
const SILENCE_MAX = 15_000;
const REFUSAL_BYTES_MAX = 64 * 1024;

class Stream {
  #request;
  /** @type {import("node:http").IncomingMessage | undefined} */
  #response;
  /**
   * The first reason for which the connection has ended.
   *
   * @type {Failure | undefined}
   */
  #failure;
  #wake = () => {};

  /**
   * It sends no cluster id: after a restore, a watcher simply gets a new state.
   *
   * @param {import("../transport/address.js").Address} address
   * @param {URLSearchParams} query
   * @param {string | undefined} key
   */
  constructor(address, query, key) {
    const url = `${address.name}${WATCH}?${query}`;
    this.#request = (address.isSecure ? https : http).get(url, {
      agent: address.newAgent(),
      headers: {
        accept: "text/event-stream",
        "accept-encoding": "identity",
        ...(key && { authorization: `Bearer ${key}` }),
      },
    });
    this.#request.on("error", (error) => this.#fail(error));
    this.#request.on("close", () => {
      if (!this.#response) this.close();
    });
    this.#request.on("response", (response) => {
      this.#response = response;
      response.on("readable", () => this.#wake());
      response.on("close", () => this.close());
      this.#wake();
    });
  }

  /**
   * Resolves to nothing once the events begin, or else to why they don't.
   *
   * @param {number} timeout
   * @returns {Promise<Verdict | undefined>}
   */
  async open(timeout) {
    const cancel = this.#limit("no answer", timeout);
    try {
      while (!this.#response && !this.#failure) await this.#change();
      if (!this.#response) return this.verdict;
      const { statusCode: status = 0, headers } = this.#response;
      const type = headers["content-type"] ?? "";
      const isStream = /^text\/event-stream\s*(;|$)/i.test(type);
      if (status === 200 && isStream && headers["lockstead-cluster"]) return;
      const text = status >= 400 ? await this.#readRefusal() : "";
      const verdict = judge({ status, headers, text }, WATCH);
      const { error } = verdict;
      const isBusy = status === 429 || error?.code === "overloaded";
      return error && isBusy ? { trouble: "it is overloaded" } : verdict;
    } finally {
      cancel();
    }
  }

  /**
   * Resolves to the next bytes, or to nothing at the end. The time between two
   * reads is the caller's, and doesn't count as silence.
   *
   * @returns {Promise<Buffer | undefined>}
   */
  async read() {
    const cancel = this.#limit("no sign of life", SILENCE_MAX);
    try {
      for (;;) {
        const chunk = this.#response?.read();
        if (chunk || this.#failure) return chunk ?? undefined;
        await this.#change();
      }
    } finally {
      cancel();
    }
  }

  /** After the end: why the connection has ended. */
  get verdict() {
    return judge(/** @type {Failure} */ (this.#failure), WATCH);
  }

  close() {
    this.#fail(new Error("the connection was closed"));
  }

  async #readRefusal() {
    let body = Buffer.alloc(0);
    while (body.length < REFUSAL_BYTES_MAX) {
      const chunk = await this.read();
      if (!chunk) break;
      body = Buffer.concat([body, chunk]);
    }
    return body.toString();
  }

  /** @returns {Promise<void>} */
  #change() {
    return new Promise((resolve) => (this.#wake = resolve));
  }

  /**
   * Closes the connection, unless the returned function is called in time.
   *
   * @param {string} trouble
   * @param {number} within
   */
  #limit(trouble, within) {
    const fail = () => this.#fail(new Error(`${trouble} within ${within} ms`));
    return afterTurns(within, fail);
  }

  /** @param {Failure} failure */
  #fail(failure) {
    this.#failure ??= failure;
    // request.destroy() would drop the bytes that have arrived but are unread.
    (this.#request.socket ?? this.#request).destroy();
    this.#wake();
  }
}

exports.SILENCE_MAX = SILENCE_MAX;
exports.Stream = Stream;
