// One lock: its holders, its waiters and its past holds.

import { mayBreak, mayRead } from "./access.js";
import { get, getLock } from "./api.js";
import { openBreakDialog } from "./break.js";
import { h } from "./dom.js";
import {
  counted,
  dateTime,
  duration,
  exactDuration,
  number,
} from "./format.js";
import { labels, state, terms, timeLeft, who } from "./holders.js";
import { href } from "./routes.js";
import { ending, timeline } from "./timeline.js";
import { badge, detail, empty, section, table, text, when } from "./widgets.js";

/** @import { Route } from "./routes.js" */
/** @import { Holder, Identity, LockDetails, LockHistory, Moment, View } from "./types.js" */

/** How many past holds are shown: at first, and after each "Show more". The last is the API's limit. */
const HISTORY_SIZES = [25, 100, 1000];
const WAITERS_MAX = 100;

/**
 * @param {Route} route
 * @param {Identity} identity
 * @returns {View<{ lock: LockDetails, history: LockHistory } | null>}
 */
export function lockView({ query }, identity) {
  const name = query.get("name") ?? "";
  const limit =
    HISTORY_SIZES.find((size) => String(size) === query.get("holds")) ??
    HISTORY_SIZES[0];
  return {
    title: name || "Lock",
    async load(signal) {
      if (!mayRead(identity, name)) {
        // The node is asked all the same, so that a lost connection or a revoked key is noticed.
        await get("v1/whoami", {}, signal);
        return null;
      }
      const lock = await getLock(name, signal);
      return {
        lock,
        history: await get("v1/locks/history", { name, limit }, signal),
      };
    },
    render(data, moment) {
      if (!data) return empty("Your key does not allow you to see this lock.");
      const { lock, history } = data;
      return [
        section("Holders", holders(lock, identity, moment)),
        lock.waiters.length > 0 && section("Waiters", waiters(lock, moment)),
        section(
          "History",
          timeline(lock.holders, history.holds, moment.now),
          pastHolds(name, history),
          historyNote(name, history, limit),
        ),
      ];
    },
  };
}

/**
 * @param {LockDetails} lock
 * @param {Identity} identity
 * @param {Moment} moment
 */
function holders(
  { name, holders, holder_count, permits_taken },
  identity,
  moment,
) {
  if (holders.length === 0)
    return empty([badge("Free", "good"), " Nobody holds this lock."]);
  const hasActions = mayBreak(identity, name);
  const breakButton = (/** @type {Holder} */ holder) =>
    holder.names.every((other) => mayBreak(identity, other)) &&
    h(
      "button",
      { type: "button", onclick: () => openBreakDialog(name, holder) },
      "Break…",
    );
  const rows = holders.map((holder) => ({
    key: holder.fence,
    cells: [
      [who(holder), labels(holder)],
      [
        state(holder),
        holder.cooldown?.reason && detail(text(holder.cooldown.reason)),
      ],
      terms(holder, name),
      h("code", {}, String(holder.fence)),
      when(holder.acquired_at, moment.now),
      timeLeft(holder, moment),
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

/**
 * @param {LockDetails} lock
 * @param {Moment} moment
 */
function waiters({ name, waiters }, { ageMs }) {
  const rows = waiters.map((waiter, index) => ({
    key: JSON.stringify([waiter.owner, waiter.metadata]),
    cells: [
      String(index + 1),
      [who(waiter), labels(waiter)],
      terms(waiter, name),
      duration(waiter.waiting_ms + ageMs),
    ],
  }));
  return [
    table("Waiters", ["Place", "Waiter", "Mode", "Waiting for"], rows),
    waiters.length >= WAITERS_MAX &&
      detail(`Only the first ${WAITERS_MAX} waiters are shown.`),
  ];
}

/**
 * @param {string} name
 * @param {LockHistory} history
 */
function pastHolds(name, { holds }) {
  if (holds.length === 0)
    return empty("This node knows no past holds of this lock.");
  const rows = holds.map((hold) => ({
    key: hold.fence,
    cells: [
      [who(hold), labels(hold)],
      [
        ending(hold.result ?? hold.why),
        hold.exit_code !== null && detail(`exit code ${hold.exit_code}`),
        hold.broken_by && detail("by ", text(hold.broken_by)),
        hold.reason && detail(text(hold.reason)),
      ],
      terms(hold, name),
      h("code", {}, String(hold.fence)),
      h(
        "time",
        { datetime: hold.acquired_at },
        dateTime(Date.parse(hold.acquired_at)),
      ),
      exactDuration(hold.held_ms),
    ],
  }));
  return table(
    "History",
    ["Holder", "Ended", "Mode", "Fence", "Acquired", "Held for"],
    rows,
  );
}

/**
 * @param {string} name
 * @param {LockHistory} history
 * @param {number} limit
 */
function historyNote(name, { holds, has_more, since }, limit) {
  const more = HISTORY_SIZES.find((size) => size > limit);
  return detail(
    `This node knows every hold that ended since ${dateTime(Date.parse(since))}. `,
    has_more && [
      `Only the latest ${number(holds.length)} are shown. `,
      more !== undefined &&
        h("a", { href: href("lock", { name, holds: more }) }, "Show more"),
    ],
  );
}
