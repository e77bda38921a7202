// The locks that the running task holds. A task is the work of a `withLock`,
// with all that it calls and starts. Also the check that such work is finished.

"use strict";

const { asyncHooks, util } = require("../platform/builtins.js");

/** @typedef {import("../renewer/hold.js").Lease} Lease */

/** @type {import("node:async_hooks").AsyncLocalStorage<Lease[]>} */
const storage = new asyncHooks.AsyncLocalStorage();

class Context extends asyncHooks.AsyncResource {
  /** Jest would otherwise report it as an open handle. */
  hasRef() {
    return false;
  }
}

// The async context in which this package was loaded.
const outside = new Context("lockstead");

/**
 * Starts work that serves all callers. Otherwise it would inherit the async
 * context of one of them, and show up in the trace of that request for good.
 *
 * @template Result
 * @param {() => Result} start
 */
function outsideTask(start) {
  return outside.runInAsyncScope(start);
}

/**
 * Runs `work` as a task that holds this lease too.
 *
 * @template Result
 * @param {Lease} lease
 * @param {() => Result} work
 */
async function runHolding(lease, work) {
  return await storage.run([...leasesOfTask(), lease], work);
}

/**
 * Makes sure that work is finished before it counts as done. It awaits an array
 * of promises, as from `map(async ...)`, and rejects if the result is work that
 * has not run.
 *
 * @param {any} result what the work has resolved to
 */
async function requireFinished(result) {
  const lazy = lazyKindOf(result);
  if (lazy) {
    throw new TypeError(
      `work returned ${lazy}, which has not run, so the work doesn't count as done: run it before work returns`,
    );
  }
  if (!Array.isArray(result)) return;
  // The lock must outlast them all, even if one fails.
  const ends = await Promise.allSettled(result.filter(isThenable));
  for (const end of ends) if (end.status === "rejected") throw end.reason;
}

/**
 * Libraries have promises of their own. Some queries don't even start until
 * they are awaited.
 *
 * @param {any} value
 */
function isThenable(value) {
  return typeof value?.then === "function";
}

/** @param {any} value */
function lazyKindOf(value) {
  if (typeof value === "function") return "a function";
  if (util.types.isGeneratorObject(value)) return "a generator";
  const isHelper = value?.[Symbol.toStringTag] === "Iterator Helper";
  return isHelper ? "a lazy iterator" : undefined;
}

/** What the running task holds: one claim for each token. */
function claimsOfTask() {
  const heldTokens = new Set(leasesOfTask().map((lease) => lease.heldToken));
  return Array.from(heldTokens, (heldToken) => heldToken.claim);
}

function leasesOfTask() {
  return storage.getStore()?.filter((lease) => lease.validFor > 0) ?? [];
}

exports.claimsOfTask = claimsOfTask;
exports.leasesOfTask = leasesOfTask;
exports.outsideTask = outsideTask;
exports.requireFinished = requireFinished;
exports.runHolding = runHolding;
