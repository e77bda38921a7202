// The time in which the event loop was blocked, or the program was stopped. It
// shows as a timer that is late. All times are in milliseconds.

"use strict";

const { performance, setTimeout } = require("../platform/builtins.js");

// How often the meter checks. A check may be late by as much without counting.
const TICK = 10;

class StallMeter {
  #isNeeded;
  /** The sum up to the last check. */
  #before = 0;
  #dueAt = Infinity;
  /** The sum at the first trouble since the last answer. */
  #beforeOutage = Infinity;
  /** The longest stall since that trouble. */
  #longestStall = 0;

  /** @param {() => boolean} isNeeded after `start`, it measures while this holds */
  constructor(isNeeded) {
    this.#isNeeded = isNeeded;
  }

  /** The sum so far. */
  get blocked() {
    return this.#before + this.#stall;
  }

  /**
   * The blocked time that a queued caller gets back. An outage would fail the
   * caller anyway, so it excuses only its longest stall. A node may have answered
   * during that one.
   *
   * @param {number} before the sum when the caller came
   */
  excusedSince(before) {
    const longest = Math.max(this.#longestStall, this.#stall);
    const excused = Math.min(this.blocked, this.#beforeOutage + longest);
    return Math.max(excused - before, 0);
  }

  /** Begins an outage, which lasts until the next answer. */
  noteTrouble() {
    if (this.#beforeOutage < Infinity) return;
    this.#beforeOutage = this.blocked;
    this.#longestStall = 0;
  }

  noteAnswer() {
    this.#beforeOutage = Infinity;
  }

  start() {
    if (this.#dueAt < Infinity) return;
    this.#dueAt = performance.now() + TICK;
    setTimeout(() => this.#check(), TICK).unref();
  }

  get #stall() {
    const late = performance.now() - this.#dueAt;
    return late > TICK ? late : 0;
  }

  #check() {
    this.#longestStall = Math.max(this.#longestStall, this.#stall);
    this.#before = this.blocked;
    this.#dueAt = Infinity;
    if (this.#isNeeded()) this.start();
  }
}

exports.StallMeter = StallMeter;
