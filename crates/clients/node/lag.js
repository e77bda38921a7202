// The time in which the event loop was blocked, or the program was stopped. It
// shows as a timer that is late. All times are in milliseconds.

"use strict";

const { performance, setTimeout } = require("./builtins.js");

// How often the meter checks. A check may be late by as much without counting.
const TICK = 10;

class LagMeter {
  #isNeeded;
  /** The sum up to the last check. */
  #before = 0;
  #dueAt = Infinity;

  /** @param {() => boolean} isNeeded after `start`, it measures while this holds */
  constructor(isNeeded) {
    this.#isNeeded = isNeeded;
  }

  /** The sum so far. */
  get blocked() {
    const late = performance.now() - this.#dueAt;
    return this.#before + (late > TICK ? late : 0);
  }

  start() {
    if (this.#dueAt < Infinity) return;
    this.#dueAt = performance.now() + TICK;
    setTimeout(() => this.#check(), TICK).unref();
  }

  #check() {
    this.#before = this.blocked;
    this.#dueAt = Infinity;
    if (this.#isNeeded()) this.start();
  }
}

exports.LagMeter = LagMeter;
