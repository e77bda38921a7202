// The releases of this process that may still reach the cluster. Until one
// does, an acquire with the hold's owner gets the same token, and the release
// would end that hold under its new caller. These hold at all times:
//
// 1. A release is noted before it is sent, unless its hold is known to have no
//    owner. So none has a job's result.
// 2. A note is dropped only if the call that made it is answered. After a repeat
//    it stays, because another acquire may have been granted the token before.

"use strict";

const { NotHolderError } = require("./errors.js");

const COUNT_MAX = 10_000;

/**
 * The oldest comes first.
 *
 * @type {Set<string>}
 */
const notes = new Set();

/**
 * A note has the name, because the answer for a wrong name says nothing about
 * the token.
 *
 * @param {string} name
 * @param {string} token
 */
function noteOf(name, token) {
  return `${token} ${name}`;
}

/**
 * Notes the release of a token whose hold may have an owner.
 *
 * @param {string} name
 * @param {string} token
 * @param {Promise<unknown>} reply that of the release, which is not sent yet
 */
function noteRelease(name, token, reply) {
  const note = noteOf(name, token);
  if (notes.has(note)) return;
  notes.add(note);
  if (notes.size > COUNT_MAX) {
    const [oldest] = notes;
    notes.delete(oldest);
  }
  reply.then(
    () => notes.delete(note),
    (error) => error instanceof NotHolderError && notes.delete(note),
  );
}

/**
 * Whether a release could end the hold with these names and this token.
 *
 * @param {string[]} names
 * @param {string} token
 */
function hasLateRelease(names, token) {
  return names.some((name) => notes.has(noteOf(name, token)));
}

exports.hasLateRelease = hasLateRelease;
exports.noteRelease = noteRelease;
