// The holders of a lock, as data and in words.

"use strict";

/** @typedef {import("./responses.js").Json} Json */

/**
 * Says in one line which lock is in the way, and who has it.
 *
 * @param {Json} lock
 * @param {string} otherwise what to say if it has no holders
 */
function inWords(lock, otherwise) {
  const [oldest] = lock.holders;
  let text = otherwise;
  if (oldest) text = lock.holder_count > 1 ? several(lock) : alone(oldest);
  if (lock.holder_period < lock.period) {
    text += `; it still runs the earlier period of ${lock.holder_period}`;
  }
  return about(lock.name, text);
}

/**
 * Says in one line who has done a scheduled job, and when. The refusal of a
 * paused job has no success, and the node's message says why it is paused.
 *
 * @param {Json} refusal an `already_done`, with the name of the lock
 */
function doneInWords({ name, last_success: run, message }) {
  if (!run) return about(name, message);
  const host = run.host || "an unnamed host";
  return about(
    name,
    `the period of ${run.period} is already done: ${host} ran it at ${run.started_at}`,
  );
}

/**
 * @param {string} name
 * @param {string} text
 */
function about(name, text) {
  // No name or label may steer a terminal.
  return `${JSON.stringify(name)}: ${text}`.replace(
    /[\p{C}\p{Zl}\p{Zp}]/gu,
    "?",
  );
}

/** @param {Json} lock */
function several({ holders, holder_count, permits_taken }) {
  const limit = Math.min(
    ...holders.map((/** @type {Json} */ holder) => holder.limit ?? Infinity),
  );
  const permits =
    limit < Infinity ? ` (${permits_taken} of ${limit} permits)` : "";
  return `the lock has ${holder_count} holders${permits}; the oldest is ${who(holders[0])}`;
}

/**
 * Says who has a lock, and since when or until when.
 *
 * @param {Json} holder
 */
function alone(holder) {
  const seconds = Math.floor(holder.expires_in_ms / 1_000);
  const minutes = Math.floor(seconds / 60);
  const hours = Math.floor(minutes / 60);
  const freeIn = hours > 0 ? `${hours} h ${minutes % 60} min` : `${seconds} s`;
  if (holder.cooldown)
    return `the lock was lost by ${who(holder)}; free in ${freeIn}`;
  if (holder.done)
    return `the work was done by ${who(holder)}; free in ${freeIn}`;
  return `the lock is held by ${who(holder)} since ${holder.acquired_at}`;
}

/** @param {Json} holder */
function who({ metadata, owner }) {
  const { program, host, pid } = metadata ?? {};
  let text = program || (owner ? `"${owner}"` : "an unnamed client");
  if (host) text += ` on ${host}`;
  if (pid) text += ` (pid ${pid})`;
  return text;
}

exports.doneInWords = doneInWords;
exports.inWords = inWords;
