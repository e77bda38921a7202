// The pause and the sequence number of a lock, and the list of paused locks.

import { mayAdminister } from "./access.js";
import { h } from "./dom.js";
import { counted } from "./format.js";
import { labels, who } from "./holders.js";
import { openPauseDialog } from "./pause.js";
import { read } from "./quorum.js";
import { text } from "./text.js";
import {
  detail,
  lockLink,
  none,
  notice,
  section,
  table,
  when,
} from "./widgets.js";

/** @import { Identity, Lock, Page, Pause, Place } from "./types.js" */

const PAUSED_MAX = 20;

/**
 * The first paused locks of a place, held or not.
 * @param {Place} place
 * @param {AbortSignal} signal
 * @returns {Promise<Page<Lock>>}
 */
export async function listPaused({ prefix, q, after, label }, signal) {
  if (after + label !== "") return { items: [], next: null };
  const query = { has: "pause", prefix, contains: q, limit: PAUSED_MAX };
  const { locks, next } = await read("v1/locks/list", query, signal);
  return { items: locks, next };
}

/**
 * @param {Page<Lock>} paused
 * @param {number} now
 */
export function pausedSection({ items, next }, now) {
  const rows = items.flatMap(({ name, paused, holder_count }) =>
    paused
      ? {
          key: name,
          tone: "warn",
          cells: [
            lockLink(name),
            text(paused.reason),
            [when(paused.at, now), paused.by && detail("by ", text(paused.by))],
            paused.until ? when(paused.until, now) : "when it is resumed",
            holder_count > 0 ? counted(holder_count, "holder") : none(),
          ],
        }
      : [],
  );
  const columns = ["Lock", "Reason", "Paused", "Ends", "Still in use by"];
  return (
    rows.length > 0 &&
    section(
      "Paused locks",
      table("Paused locks", columns, rows),
      next !== null &&
        detail(`Only the first ${PAUSED_MAX} are shown. Search for others.`),
    )
  );
}

/**
 * As in "It was paused 3 min ago by ops, and that ends in 1 h: sale".
 * @param {Pause} pause
 * @param {number} now
 * @param {string} [subject]
 */
export function pauseCause({ reason, at, by, until }, now, subject = "It") {
  return [
    [subject, " was paused ", when(at, now), by && [" by ", text(by)]],
    until && [", and that ends ", when(until, now)],
    [": ", text(reason)],
  ];
}

/**
 * @param {Lock} lock
 * @param {number} now
 */
export function pauseNotice({ paused }, now) {
  return (
    paused &&
    notice("warn", "Nobody new gets this lock.", pauseCause(paused, now))
  );
}

/**
 * The line with the button that pauses or resumes a lock.
 * @param {Lock} lock
 * @param {Identity} identity
 */
export function pauseButton({ name, paused }, identity) {
  const action = paused ? "resume" : "pause";
  const onclick = () => openPauseDialog("lock", action, name, identity);
  const label = paused ? "Resume lock…" : "Pause lock…";
  return (
    mayAdminister(identity, name) &&
    h(
      "div",
      { class: "status", "data-key": "status" },
      h("p", { class: "muted" }, paused ? "Paused lock" : "Lock"),
      h("button", { type: "button", onclick }, label),
    )
  );
}

/**
 * @param {Lock} lock
 * @param {number} now
 */
export function sequenceSection({ sequence }, now) {
  if (!sequence) return null;
  const client = { owner: null, ...sequence };
  const cells = [
    String(sequence.number),
    [who(client), labels(client)],
    h("code", {}, String(sequence.fence)),
    when(sequence.acquired_at, now),
  ];
  const columns = ["Number", "Granted to", "Fence", "Acquired"];
  return section(
    "Sequence",
    table("Sequence", columns, [{ key: sequence.fence, cells }]),
    detail("Requests with a lower number are refused."),
  );
}
