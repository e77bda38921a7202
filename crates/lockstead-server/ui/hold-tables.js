// The tables of a lock's holders and waiters, for the pages of a lock and of a job.

import { mayAdminister } from "./access.js";
import { openBreakDialog } from "./break.js";
import { h } from "./dom.js";
import { counted, duration, number } from "./format.js";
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

/** @import { Holder, Identity, LockDetails, Moment } from "./types.js" */

const WAITERS_MAX = 100;

/**
 * @param {LockDetails} lock
 * @param {Identity} identity
 * @param {Moment} moment
 */
export function holderTable(
  { name, holders, holder_count, permits_taken, waiters, chain },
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
  const cut =
    holder_count > holders.length
      ? ` The oldest ${number(holders.length)} are shown.`
      : "";
  return [
    table("Holders", columns, rows),
    holder_count > 1 &&
      detail(
        `${counted(holder_count, "holder")} take ${counted(permits_taken, "permit")}.${cut}`,
      ),
  ];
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
 */
export function waiterSection({ name, waiters }, { ageMs, isStale }) {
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
    table("Waiters", ["Place", "Waiter", "Mode", "Waiting for"], rows),
    waiters.length >= WAITERS_MAX &&
      detail(`Only the first ${WAITERS_MAX} waiters are shown.`),
  );
}
