// The locks that the running task holds. A task is the work of a `withLock`,
// with all that it calls and starts.

"use strict";

const { asyncHooks } = require("./builtins.js");

/** @typedef {import("./lease.js").Lease} Lease */

/** @type {import("node:async_hooks").AsyncLocalStorage<Lease[]>} */
const storage = new asyncHooks.AsyncLocalStorage();
let running = 0;

/**
 * Runs `work` as a task that holds this lease too.
 *
 * @template Result
 * @param {Lease} lease
 * @param {() => Result} work
 */
async function runHolding(lease, work) {
  running += 1;
  try {
    return await storage.run([...leasesOfTask(), lease], work);
  } finally {
    // Before Node.js 24, an enabled storage slows every promise of the program.
    if (--running === 0) storage.disable();
  }
}

/** What the running task holds: one claim for each token. */
function claimsOfTask() {
  const holdings = new Set(leasesOfTask().map((lease) => lease.holding));
  return Array.from(holdings, (holding) => holding.claim);
}

function leasesOfTask() {
  return storage.getStore()?.filter((lease) => lease.validFor > 0) ?? [];
}

exports.claimsOfTask = claimsOfTask;
exports.runHolding = runHolding;
