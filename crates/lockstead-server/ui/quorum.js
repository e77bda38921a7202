// Reads with and without a quorum. They are linearizable while the node reaches a leader. Otherwise they come from
// the node's own copy, and one request at a time checks whether the quorum is back.

import { ApiError, get, hasCode, nodeTime } from "./api.js";
import { reload } from "./cache.js";
import { poll, stopwatch } from "./poll.js";

/** @typedef {Record<string, string | number>} Query */

/** A read that succeeded so long ago no longer shows that all is well. */
const CONFIRMED_MS = 2100;

/** Aborted while there is no quorum. That ends the reads that would wait for a leader in vain. */
let quorum = new AbortController();
/**
 * The time since a read with a leader succeeded, unless one has failed since.
 * @type {(() => number) | undefined}
 */
let sinceConfirmed;
/** @type {number | undefined} */
let confirmedTime;
let readableName = "";

export function hasQuorum() {
  return !quorum.signal.aborted;
}

/** A signal that is aborted if the quorum is missing now, or once it is lost. */
export function quorumSignal() {
  return quorum.signal;
}

/** When a read with a leader last succeeded, by the node's wall clock. Undefined if none has. */
export function lastCurrentTime() {
  return confirmedTime;
}

export function noteNoQuorum() {
  if (!hasQuorum()) return;
  quorum.abort();
  reload();
}

/**
 * Notices when a lost quorum is back, until `signal` aborts.
 * @param {string} name Any name that the key may read.
 * @param {AbortSignal} signal
 */
export function watchQuorum(name, signal) {
  readableName = name;
  poll(signal, {
    async load() {
      if (hasQuorum()) return;
      await get("v1/locks/check", { name, fence: 1 }, signal);
      quorum = new AbortController();
      reload();
    },
    onData() {},
    // The view reports any trouble.
    onError() {},
  });
}

/**
 * Asks the node, unless it has just answered. So a view that draws from memory notices a lost quorum, node or key.
 * @param {AbortSignal} signal
 */
export async function confirmConnection(signal) {
  if (sinceConfirmed && sinceConfirmed() < CONFIRMED_MS) return;
  try {
    await readWithLeader(
      "v1/locks/check",
      { name: readableName, fence: 1 },
      signal,
    );
  } catch (error) {
    if (!hasCode(error, "no_leader")) throw error;
    await get("v1/whoami", {}, signal);
  }
}

/**
 * A read that falls back on the node's own copy.
 * @param {string} path
 * @param {Query} query
 * @param {AbortSignal} [signal]
 */
export async function read(path, query, signal) {
  try {
    return await readWithLeader(path, query, signal);
  } catch (error) {
    if (!hasCode(error, "no_leader")) throw error;
    return get(path, { ...query, consistency: "stale" }, signal);
  }
}

/**
 * A read that needs a leader. It fails at once with `no_leader` if there is known to be none.
 * @param {string} path
 * @param {Query} query
 * @param {AbortSignal} [signal]
 */
export async function readWithLeader(path, query, signal) {
  const lost = quorum.signal;
  try {
    const either = signal ? AbortSignal.any([signal, lost]) : lost;
    const data = await get(path, query, either);
    sinceConfirmed = stopwatch();
    confirmedTime = nodeTime();
    return data;
  } catch (error) {
    // A 404 is the answer for a free lock.
    const isAnswer = error instanceof ApiError && error.status === 404;
    if (!isAnswer) sinceConfirmed = undefined;
    if (lost.aborted) throw new ApiError("no_leader", "");
    if (hasCode(error, "no_leader")) noteNoQuorum();
    throw error;
  }
}
