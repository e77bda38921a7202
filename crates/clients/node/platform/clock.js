// The clock of locks, and timers for an event loop that may be blocked. All
// times are in milliseconds. Only `endsWithin` keeps the program running.

"use strict";

const {
  clearImmediate,
  clearTimeout,
  os,
  performance,
  setImmediate,
  setTimeout,
  wallNow,
} = require("./builtins.js");
const { addAbortAction, removeAbortAction } = require("./signals.js");

// A request on a new TLS connection needs about five turns of the event loop.
const TURNS_MIN = 8;
// A timer with a longer delay fires at once.
const TIMER_MAX = 2 ** 31 - 1;
// Date.now() counts whole milliseconds, so a smaller jump may be rounding.
const JUMP_MIN = 2;
// The longest time for which a wall clock that was set back can hide a suspend.
const UPTIME_AGE_MAX = 100;

let offset = 0;
let checked = { at: -Infinity, wallLead: 0 };

/**
 * A monotonic clock that also counts while the machine is suspended. On Linux,
 * performance.now() stands still then, and os.uptime() does not. Elsewhere the
 * first goes on as well, and the second counts whole seconds.
 * os.uptime() reads a file, so a jump of the wall clock tells when to call it.
 */
function now() {
  const running = performance.now();
  const isSteady = Math.abs(wallNow() - running - checked.wallLead) < JUMP_MIN;
  if (!isSteady || running - checked.at >= UPTIME_AGE_MAX) checkForSuspend();
  return running + offset;
}

/** Makes `now` count all suspends so far, whatever the wall clock shows. */
function checkForSuspend() {
  const at = performance.now();
  checked = { at, wallLead: wallNow() - at };
  const uptime = process.platform === "linux" ? os.uptime() * 1_000 : 0;
  offset = Math.max(offset, uptime - performance.now());
}

/**
 * Runs `action` after `delay`, once the answers that have arrived by then are
 * read. Node.js runs timers before it reads from sockets.
 *
 * @param {number} delay
 * @param {() => void} action
 * @returns {() => void} cancels the timer
 */
function afterReading(delay, action) {
  /** @type {NodeJS.Immediate | undefined} */
  let immediate;
  const timer = setTimeout(() => (immediate = setImmediate(action)), delay);
  timer.unref();
  return () => {
    clearTimeout(timer);
    clearImmediate(immediate);
  };
}

/**
 * Runs `action` after `delay`, and after enough turns of the event loop for a
 * whole request. A request that only lacked turns is not taken for a dead one.
 *
 * @param {number} delay
 * @param {() => void} action
 * @returns {() => void} cancels the timer
 */
function afterTurns(delay, action) {
  let turns = 0;
  const turn = () => {
    if (++turns === TURNS_MIN) action();
    else cancel = afterReading(delay / TURNS_MIN, turn);
  };
  let cancel = afterReading(delay / TURNS_MIN, turn);
  return () => cancel();
}

/**
 * Waits for `work`, and says whether it has ended before the limit or an abort.
 *
 * @param {Promise<unknown>} work never rejects
 * @param {number} limit
 * @param {AbortSignal} [signal]
 * @returns {Promise<boolean>}
 */
function endsWithin(work, limit, signal) {
  return new Promise((resolve) => {
    if (signal?.aborted) return resolve(false);
    const stop = () => end(false);
    /** @param {boolean} hasEnded */
    const end = (hasEnded) => {
      clearTimeout(timer);
      removeAbortAction(signal, stop);
      resolve(hasEnded);
    };
    // The timer also keeps the program running for work in the background.
    const timer = setTimeout(stop, Math.max(0, limit));
    addAbortAction(signal, stop);
    work.then(() => end(true));
  });
}

exports.afterReading = afterReading;
exports.afterTurns = afterTurns;
exports.checkForSuspend = checkForSuspend;
exports.endsWithin = endsWithin;
exports.now = now;
exports.TIMER_MAX = TIMER_MAX;
