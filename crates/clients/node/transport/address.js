// One address of a cluster: its connections, and what its last requests showed.

"use strict";

const { http, https, performance } = require("../platform/builtins.js");
const { spareLastDescriptors } = require("../platform/descriptors.js");
const { HostName } = require("./dns.js");

/** @typedef {import("node:tls").SecureContext} SecureContext */

// For this long a failure counts against an address, and an answer for a hint.
const MEMORY = 5_000;
// An address gets no batch for this long after it has failed one in a way that
// single calls may be spared: a proxy may break them all.
const BATCH_PAUSE = 10_000;
// Nodes close a connection after 75 s of silence, and proxies after a minute.
const IDLE_MAX = 30_000;
const IDLE_CONNECTIONS_MAX = 64;
const SILENCE_MIN = 1_000;
const SILENCE_MAX = 6_000;

class Address {
  /** The time that its last request took, not counting waits for a lock. */
  roundTrip = 0;
  /** @type {number | undefined} */
  failedAt;
  answeredAt = -Infinity;
  prefixDroppedAt = -Infinity;
  batchFailedAt = -Infinity;
  /** When it last failed the check that a hint needs before its use. */
  checkFailedAt = -Infinity;
  #ca;

  /**
   * @param {URL} url
   * @param {SecureContext | undefined} ca
   * @param {"given" | "hint"} source
   */
  constructor(url, ca, source) {
    this.origin = url.origin;
    // As `http.request` takes them, so that it parses no URL for each request.
    this.hostname = url.hostname.replace(/^\[|\]$/g, "");
    this.resolver = new HostName(this.hostname);
    this.port = url.port === "" ? undefined : Number(url.port);
    this.prefix = url.pathname.replace(/\/+$/, "");
    this.isHint = source === "hint";
    this.isSecure = url.protocol === "https:";
    this.#ca = ca;
    // The agent unrefs idle sockets, so they don't keep the program running.
    const pooling = {
      keepAlive: true,
      timeout: IDLE_MAX,
      maxFreeSockets: IDLE_CONNECTIONS_MAX,
    };
    this.agent = spareLastDescriptors(this.newAgent(pooling));
    // The waiters of a busy client have connections of their own, so that they
    // take none away from renewals.
    this.crowdAgent = spareLastDescriptors(this.newAgent(pooling));
  }

  /**
   * A pool of connections of its own. By default it keeps none open.
   *
   * @param {import("node:http").AgentOptions} [options]
   */
  newAgent(options) {
    return new (this.isSecure ? https : http).Agent({
      ...options,
      lookup: this.resolver.lookup,
      ...(this.#ca && { secureContext: this.#ca }),
    });
  }

  get name() {
    return this.origin + this.prefix;
  }

  get hasJustFailed() {
    return performance.now() - (this.failedAt ?? -Infinity) < MEMORY;
  }

  get takesBatches() {
    return performance.now() - this.batchFailedAt >= BATCH_PAUSE;
  }

  /** Whether our cluster has answered here lately, with no failure since. */
  get isVerified() {
    const isRecent = performance.now() - this.answeredAt < MEMORY;
    return isRecent && this.failedAt === undefined;
  }

  get hasIdle() {
    return this.#idle.some((socket) => !socket?.destroyed);
  }

  /**
   * How long a response may take that needs no decision, or is due already.
   *
   * @param {number} misses how often this limit has been too short
   */
  silenceMax(misses = 0) {
    const usual = Math.max(SILENCE_MIN, 3 * this.roundTrip);
    return Math.min(usual * 2 ** misses, SILENCE_MAX);
  }

  /** Makes the next request use a new connection. */
  closeIdle() {
    const ofCrowd = Object.values(this.crowdAgent.freeSockets).flat();
    for (const socket of [...this.#idle, ...ofCrowd]) socket?.destroy();
  }

  get #idle() {
    return Object.values(this.agent.freeSockets).flat();
  }
}

exports.Address = Address;
