// The header `lockstead-holds` of a waiting acquire, from which the leader tells
// who blocks whom. Only a `withLock` has an async context, so no other hold can
// be traced to a caller. Even that is a guess: work that the block starts and
// doesn't await inherits the context too.

"use strict";

const { leasesOfTask } = require("./task.js");

/** @typedef {import("../renewer/hold.js").Lease} Lease */

const FENCES_MAX = 32;

/** The fencing token of each `lockstead exec` around this process. */
const execFences = (process.env.LOCKSTEAD_EXEC ?? "")
  .split(" ")
  .flatMap((word) => /^\d+:([1-9]\d{0,18})$/.exec(word)?.[1] ?? []);

/**
 * The leases outside a `withLock`.
 *
 * @type {Set<Lease>}
 */
const guards = new Set();
// It stays true, because the client doesn't see such a hold end.
let hasAskedForBareToken = false;

/** The value of the header for the running task. */
function callerHolds() {
  const guesses = leasesOfTask()
    .filter((lease) => !execFences.includes(String(lease.fence)))
    .map((lease) => `${lease.fence}?`);
  const fences = [...new Set([...execFences, ...guesses])];
  const items = fences.slice(0, FENCES_MAX);
  if (hasAskedForBareToken || guards.size > 0 || fences.length > FENCES_MAX) {
    items.push("?");
  }
  return items.join(",") || "none";
}

/** @param {Lease} lease */
function noteGuard(lease) {
  if (!lease.hasEnded) guards.add(lease);
}

/** @param {Lease} lease */
function forgetGuard(lease) {
  guards.delete(lease);
}

function noteBareAcquire() {
  hasAskedForBareToken = true;
}

exports.callerHolds = callerHolds;
exports.forgetGuard = forgetGuard;
exports.noteBareAcquire = noteBareAcquire;
exports.noteGuard = noteGuard;
