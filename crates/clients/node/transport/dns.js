// The IP addresses of a host name. The last ones are kept, so that a DNS outage
// costs no lock. Each new connection still asks for the name, so a node that has
// moved is found at once. All times are in milliseconds.

"use strict";

const { dns, setTimeout } = require("../platform/builtins.js");

// How long a look-up may take before the last addresses are used.
const HEAD_START = 250;

class HostName {
  #name;
  /** @type {import("node:dns").LookupAddress[]} */
  #last = [];
  /**
   * Set while a look-up runs. There is one at a time, because each blocks one of
   * the few threads of Node.js, and keeps the program running.
   *
   * @type {Promise<Error | null> | undefined}
   */
  #running;
  /** @type {(() => void) | undefined} */
  #onEnd;

  /** @param {string} name */
  constructor(name) {
    this.#name = name;
  }

  /** @param {() => void} onEnd is called when the resolver has answered */
  refresh(onEnd) {
    this.#onEnd = onEnd;
    this.#lookUp();
  }

  /** Resolves when connections can go on, to the error of the look-up if any. */
  #lookUp() {
    this.#running ??= new Promise((resolve) => {
      if (this.#last.length > 0) setTimeout(resolve, HEAD_START, null).unref();
      // These are the hints that a socket gives.
      const hints = process.platform === "win32" ? 0 : dns.ADDRCONFIG;
      dns.lookup(this.#name, { all: true, hints }, (error, found) => {
        if (!error) this.#last = found;
        // A library that replaces `lookup` may call back at once.
        Promise.resolve().then(() => (this.#running = undefined));
        resolve(error);
        this.#onEnd?.();
        this.#onEnd = undefined;
      });
    });
    return this.#running;
  }

  /** @type {import("node:net").LookupFunction} */
  lookup = async (_, { all }, done) => {
    const error = await this.#lookUp();
    const [first] = this.#last;
    if (!first) done(error ?? new Error("the name has no address"), []);
    else if (all) done(null, this.#last);
    else done(null, first.address, first.family);
  };
}

exports.HostName = HostName;
