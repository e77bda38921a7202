// The timers that find the tries of a retry loop slow, stale or dead. All times
// are in milliseconds.

"use strict";

const { performance } = require("../platform/builtins.js");
const { afterReading, afterTurns } = require("../platform/clock.js");
const { EAGER_TRIES, HEDGE_DELAY, STALE } = require("./options.js");

/**
 * @typedef {import("../transport/address.js").Address} Address
 * @typedef {import("./options.js").Try} Try
 *
 * @typedef {object} Listener
 * @property {(attempt: Try, trouble: string) => void} onSlow
 * @property {() => void} onStale
 * @property {(attempt: Try, trouble: string) => void} onDead it must be closed
 */

class TryTimers {
  #listener;
  /** @type {Map<Address, number>} */
  #abandonedWaits = new Map();
  /** @type {Map<Address, number>} */
  #slowTries = new Map();

  /** @param {Listener} listener */
  constructor(listener) {
    this.#listener = listener;
  }

  /** @param {Address} address one whose hedge delay starts over */
  reset(address) {
    this.#slowTries.delete(address);
  }

  /**
   * @param {Try} attempt
   * @param {{ hedgeDelay?: number, isEager?: boolean }} pace
   */
  watchAge(attempt, { hedgeDelay = HEDGE_DELAY, isEager }) {
    const { address, exchange, timers } = attempt;
    const slowTries = this.#slowTries.get(address) ?? 0;
    const doublings = isEager ? Number(slowTries > EAGER_TRIES) : slowTries;
    const delay = Math.min(hedgeDelay * 2 ** doublings, STALE);
    const onStale = () => {
      attempt.age = "stale";
      this.#listener.onStale();
    };
    let { steps } = exchange;
    const onSlow = () => {
      // On a blocked event loop, a new connection takes one step in each turn.
      const wasBlocked = performance.now() - attempt.started > 1.5 * delay;
      if (wasBlocked && exchange.steps > steps) {
        steps = exchange.steps;
        timers.push(afterReading(delay, onSlow));
        return;
      }
      attempt.age = "slow";
      timers.push(afterTurns(STALE - delay, onStale));
      this.#slowTries.set(address, slowTries + 1);
      const what = exchange.isConnected ? "answer" : "connection";
      const trouble = `no ${what} within ${Math.round(delay)} ms`;
      this.#listener.onSlow(attempt, trouble);
    };
    timers.push(afterReading(delay, onSlow));
  }

  /**
   * @param {Try} attempt one that waits for a lock
   * @param {number} timeLeft for how long new tries may start
   */
  watchWait(attempt, timeLeft) {
    const { address, exchange, wait, timers } = attempt;
    const abandoned = this.#abandonedWaits.get(address) ?? 0;
    /** @param {string} trouble */
    const abandon = (trouble) => {
      this.#abandonedWaits.set(address, abandoned + 1);
      address.closeIdle();
      this.#listener.onDead(attempt, trouble);
    };
    const soon = wait + address.silenceMax(abandoned);
    // A try that no other could follow is heard out.
    const limit = soon < timeLeft ? soon : wait + STALE;
    const trouble = `no answer within ${Math.round(limit)} ms`;
    timers.push(afterTurns(limit, () => abandon(trouble)));
    // A node that takes no connection is left without sitting out the wait.
    const checkConnection = () => {
      if (!exchange.isConnected) abandon("no connection");
    };
    timers.push(
      afterTurns(HEDGE_DELAY + address.silenceMax(abandoned), checkConnection),
    );
  }

  /** @param {Try} attempt */
  watchConnecting(attempt) {
    const { address, exchange, timers } = attempt;
    const check = () => {
      if (!exchange.isConnected)
        this.#listener.onDead(attempt, "no connection");
    };
    timers.push(afterReading(address.silenceMax(), check));
  }
}

exports.TryTimers = TryTimers;
