// The check that a node is alive during a long wait for a lock, which only an
// older cluster needs. Without it, a node that hangs would use up the whole wait.

"use strict";

const { LIVEZ } = require("./answers.js");
const { performance } = require("./builtins.js");
const { afterReading, afterTurns } = require("./clock.js");
const { Exchange } = require("./exchange.js");

const INTERVAL = 1_000;

/**
 * Asks for /livez every second. Any HTTP response shows life.
 *
 * @param {import("./addresses.js").Address} address
 * @param {object} options
 * @param {Record<string, string>} options.headers
 * @param {number} options.abandoned how many waits this call has given up there
 * @param {() => void} onSilence
 * @returns {() => void} stops the check
 */
function watchPulse(address, { headers, abandoned }, onSilence) {
  /** @type {Exchange | undefined} */
  let exchange;
  let isStopped = false;
  let cancel = afterReading(INTERVAL, probe);

  async function probe() {
    const asked = new Exchange(address, LIVEZ, { headers, background: true });
    const started = performance.now();
    let isLate = false;
    exchange = asked;
    cancel = afterTurns(address.silenceMax(abandoned), () => {
      isLate = true;
      asked.close();
    });
    await asked.outcome;
    cancel();
    if (isStopped) return;
    if (asked.hasHead) {
      address.roundTrip = performance.now() - started;
      cancel = afterReading(INTERVAL, probe);
    } else if (asked.wasIdle && !isLate) {
      address.closeIdle();
      cancel = afterReading(0, probe);
    } else {
      onSilence();
    }
  }

  return () => {
    isStopped = true;
    cancel();
    exchange?.close();
  };
}

exports.watchPulse = watchPulse;
