// The order in which the addresses of a cluster are asked. All calls of a client
// share it, so a hung node is found once.

"use strict";

const { performance, setTimeout } = require("../platform/builtins.js");
const { Address } = require("../transport/address.js");

/** @typedef {import("node:tls").SecureContext} SecureContext */

// How often a client that sends requests looks up all its endpoints.
const REFRESH_EVERY = 30_000;
// It waits for this long first, so that the look-up of an endpoint that a short
// script never needs can't delay its exit.
const REFRESH_DELAY = 500;

class Nodes {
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

exports.Nodes = Nodes;
