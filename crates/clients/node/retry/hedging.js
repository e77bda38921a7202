// The addresses at which a retry loop may start a try beside its open ones. All
// times are in milliseconds.

"use strict";

const { performance } = require("../platform/builtins.js");
const { EAGER_TRIES, STALE } = require("./options.js");

/** @typedef {import("../transport/address.js").Address} Address */

const EXTRA_TRIES_MAX = 2;

class Hedging {
  #nodes;
  #open;
  /**
   * Until when each overloaded address is left alone.
   *
   * @type {Map<Address, number>}
   */
  #restsUntil = new Map();

  /**
   * @param {import("./nodes.js").Nodes} nodes
   * @param {ReadonlySet<import("./options.js").Try>} open the loop's open tries
   * @param {import("./options.js").RetryOptions} options
   */
  constructor(nodes, open, { hedgesEagerly }) {
    this.#nodes = nodes;
    this.#open = open;
    this.isEager = hedgesEagerly && nodes.given.length === 1;
  }

  /** The addresses that may get a try now, the best one first. */
  freeAddresses() {
    for (const [address, until] of this.#restsUntil) {
      if (until <= performance.now()) this.#restsUntil.delete(address);
    }
    const all = this.#nodes.inOrder();
    return all.filter((address) => this.#hasRoomAt(address));
  }

  /**
   * @param {Address} address one that is overloaded
   * @param {number} retryAfter the pause that it has asked for
   */
  rest(address, retryAfter) {
    const rest = Math.min(retryAfter, STALE) * (1 + Math.random() / 2);
    this.#restsUntil.set(address, performance.now() + rest);
  }

  /** The time until the first rest is over. Infinity if no address rests. */
  get restLeft() {
    return Math.min(...this.#restsUntil.values()) - performance.now();
  }

  /** Whether no address may get a second try beside an open one. */
  get isFull() {
    const addresses = Array.from(this.#open, (one) => one.address);
    const extra = addresses.length - new Set(addresses).size;
    return extra >= EXTRA_TRIES_MAX + (this.isEager ? EAGER_TRIES : 0);
  }

  /** @param {Address} address */
  #hasRoomAt(address) {
    if (this.#restsUntil.has(address)) return false;
    const there = [...this.#open].filter((one) => one.address === address);
    if (there.length === 0) return true;
    if (there.some((one) => one.age === "young")) return false;
    return !this.isFull || there[0].age === "stale";
  }
}

exports.Hedging = Hedging;
