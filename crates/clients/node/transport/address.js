// The addresses of a cluster, their connections, and the order in which they
// are asked. All calls of a client share this, so a hung node is found once.

"use strict";

const {
  http,
  https,
  performance,
  setTimeout,
} = require("../platform/builtins.js");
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
// How often a client that sends requests looks up all its endpoints.
const REFRESH_EVERY = 30_000;
// It waits for this long first, so that the look-up of an endpoint that a short
// script never needs can't delay its exit.
const REFRESH_DELAY = 500;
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

class Addresses {
  /** The endpoints. The one that answered last comes first. */
  given;
  /**
   * The leader's address, if it is none of the endpoints.
   *
   * @type {Address | undefined}
   */
  hint;
  /** @type {Address | undefined} */
  #leader;
  /** @type {string | undefined} */
  #leaderHeader;
  #refreshedAt = -Infinity;
  #ca;

  /**
   * @param {URL[]} urls
   * @param {SecureContext | undefined} ca
   */
  constructor(urls, ca) {
    const all = urls.map((url) => new Address(url, ca, "given"));
    this.given = [...new Map(all.map((one) => [one.name, one])).values()];
    this.#ca = ca;
  }

  /** The addresses that may be asked now, the best one first. */
  inOrder() {
    const failed = this.given.filter((one) => one.hasJustFailed);
    const good = this.given.filter((one) => !failed.includes(one));
    return [
      ...good.filter((one) => one === this.#leader),
      ...good.filter((one) => one !== this.#leader),
      ...(this.hint?.isVerified ? [this.hint] : []),
      ...failed,
    ];
  }

  /**
   * The best address for a batch. There is none if single calls do better,
   * because only addresses that take no batches are known to work.
   */
  forBatch() {
    const all = this.inOrder();
    const good = all.filter((one) => !one.hasJustFailed);
    return (good.length > 0 ? good : all).find((one) => one.takesBatches);
  }

  /**
   * One call finds out whether an address works again. The others keep away.
   *
   * @param {Address} address
   */
  asking(address) {
    if (address.failedAt !== undefined) address.failedAt = performance.now();
  }

  /** @param {Address} address */
  answered(address) {
    address.failedAt = undefined;
    address.answeredAt = performance.now();
    if (!address.isHint) this.given = [address, ...this.#without(address)];
  }

  /** @param {Address} address one that has failed, or is slow */
  failed(address) {
    address.failedAt = performance.now();
    if (!address.isHint) this.given = [...this.#without(address), address];
  }

  /**
   * Puts an address last. It leads again only once a response says so, however
   * late the next call comes.
   *
   * @param {Address} address
   */
  passOver(address) {
    this.failed(address);
    if (address === this.#leader) this.#leader = this.#leaderHeader = undefined;
  }

  /**
   * Looks up all endpoints, unless that was done lately. After a failover, a
   * client needs a node to which it has never connected.
   *
   * The names take turns. Two that hang would block the program's own look-ups.
   */
  refreshNames() {
    if (performance.now() - this.#refreshedAt < REFRESH_EVERY) return;
    this.#refreshedAt = Infinity;
    const rest = [...this.given];
    const next = () => {
      const address = rest.shift();
      if (address) address.resolver.refresh(() => setTimeout(next, 0).unref());
      else this.#refreshedAt = performance.now();
    };
    setTimeout(next, REFRESH_DELAY).unref();
  }

  /** @param {string} header the leader's address, as our cluster names it */
  leaderIs(header) {
    if (header === this.#leaderHeader || !URL.canParse(header)) return;
    this.#leaderHeader = header;
    const url = new URL(header);
    this.#leader = this.given.find((one) => one.name === url.origin);
    if (this.#leader || this.hint?.name === url.origin) return;
    if (!this.#mayFollow(url)) return;
    this.hint?.closeIdle();
    this.hint = new Address(new URL(url.origin), this.#ca, "hint");
  }

  /**
   * An https address is never left for one of http. And only an own CA vouches
   * for any node: everybody gets a certificate from the others.
   *
   * @param {URL} url
   */
  #mayFollow({ protocol }) {
    if (!this.given[0].isSecure) return protocol === "http:";
    return protocol === "https:" && this.#ca !== undefined;
  }

  /** @param {Address} address */
  #without(address) {
    return this.given.filter((one) => one !== address);
  }
}

exports.Address = Address;
exports.Addresses = Addresses;
