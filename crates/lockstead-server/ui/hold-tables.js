// The tables of a lock's holders and waiters, for the pages of a lock and of a job.

import { mayAdminister } from "./access.js";
import { openBreakDialog } from "./break.js";
import { h } from "./dom.js";
import { duration, number } from "./format.js";
import {
  allLabels,
  isStandby,
  labels,
  state,
  terms,
  timeLeft,
  who,
} from "./holders.js";
import { href } from "./routes.js";
import { text } from "./text.js";
import { badge, detail, empty, section, table, when } from "./widgets.js";

/** @import { Holder, Identity, LockDetails, Moment, Waiter } from "./types.js" */

const WAITERS_MAX = 100;
/** The API also ends the list once the names of the waiters' locks take 64 KiB. From this length on, it may have. */
const LONG_NAMES_LENGTH = 8192;

/**
 * @param {LockDetails} lock
 * @param {Identity} identity
 * @param {Moment} moment
 */
export function holderTable(
  { name, holders, waiters, chain },
  identity,
  moment,
) {
  if (holders.length === 0)
    return empty(
      moment.isCurrent
        ? [badge("Free"), " Nobody holds this lock."]
        : "Nobody held this lock when this node last knew.",
    );
  const hasActions = mayAdminister(identity, name);
  const breakButton = (/** @type {Holder} */ holder) =>
    holder.names.every((other) => mayAdminister(identity, other)) &&
    h(
      "button",
      {
        type: "button",
        onclick: () => openBreakDialog(name, holder, identity),
      },
      "Break…",
    );
  const rows = holders.map((holder) => ({
    key: holder.fence,
    cells: [
      [who(holder), allLabels(holder), hostLink(holder)],
      [
        state(holder),
        holder.cooldown?.reason && detail(text(holder.cooldown.reason)),
      ],
      terms(holder, name),
      h("code", {}, String(holder.fence)),
      when(holder.acquired_at, moment.now),
      timeLeft(holder, moment, waiters.every(isStandby) ? null : chain),
      ...(hasActions ? [breakButton(holder)] : []),
    ],
  }));
  const columns = [
    "Holder",
    "State",
    "Mode",
    "Fence",
    "Acquired",
    "Time left",
    ...(hasActions ? ["Action"] : []),
  ];
  return table("Holders", columns, rows);
}

/** @param {Holder} holder */
function hostLink({ metadata: { host } }) {
  return (
    host &&
    detail(
      h(
        "a",
        { href: href("locks", { label: `host=${host}` }) },
        "All locks of this host",
      ),
    )
  );
}

/**
 * @param {LockDetails} lock
 * @param {Moment} moment
 * @param {number} [count] The length of the queue, if it is known. It may be a few seconds older than `lock`.
 */
export function waiterSection({ name, waiters }, { ageMs, isStale }, count) {
  if (isStale)
    return section(
      "Waiters",
      empty("Without a quorum, the waiters are not known."),
    );
  if (waiters.length === 0) return null;
  const rows = waiters.map((waiter, index) => ({
    key: JSON.stringify([waiter.owner, waiter.metadata]),
    cells: [
      String(index + 1),
      [who(waiter), labels(waiter)],
      terms(waiter, name, waiter.any_of),
      [
        duration(waiter.waiting_ms + ageMs),
        isStandby(waiter) && [" ", badge("Standby")],
      ],
    ],
  }));
  return section(
    "Waiters",
    mayBeCut(waiters) && queueNote(waiters.length, count),
    table("Waiters", ["Place", "Waiter", "Mode", "Waiting for"], rows),
  );
}

/**
 * Whether the API may have left out waiters.
 * @param {Waiter[]} waiters
 */
export function mayBeCut(waiters) {
  const names = waiters.flatMap((waiter) => waiter.any_of ?? waiter.names);
  return (
    waiters.length >= WAITERS_MAX || names.join("").length >= LONG_NAMES_LENGTH
  );
}

/**
 * Says that the queue is longer than its table, if it is or may be.
 * @param {number} shown
 * @param {number | undefined} count
 */
function queueNote(shown, count) {
  if (count !== undefined && count > shown)
    return detail(
      `Only the first ${number(shown)} of ${number(count)} waiters are shown.`,
    );
  return (
    count !== shown &&
    detail(`The first ${number(shown)} waiters are shown. There may be more.`)
  );
}
