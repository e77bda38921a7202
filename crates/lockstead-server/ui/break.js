// The dialog that breaks a hold. It is bound to the fence that was shown when it opened, so it can't hit a later holder.

import { ApiError, get, nodeTime, post } from "./api.js";
import { ChangeDialog } from "./dialog.js";
import { byId, h } from "./dom.js";
import { styleOf } from "./endings.js";
import { exactDuration, zonedClock } from "./format.js";
import { who } from "./holders.js";
import { quoted } from "./paging.js";
import { text } from "./text.js";

/** @import { Child, Holder, Identity, LockHistory, PastHold } from "./types.js" */

/** The API's limit for one page of the history. */
const HISTORY_MAX = 1000;
const NEXT_HOLDER = "Somebody else may hold the lock now.";

const dialog = new ChangeDialog("break");
const isDead = byId("break-dead", HTMLInputElement);

/**
 * @param {string} name
 * @param {Holder} holder
 * @param {Identity} identity
 */
export function openBreakDialog(name, holder, identity) {
  const names = holder.names.length > 1 ? holder.names : [name];
  const locks = names.map((each) => h("div", { class: "name" }, text(each)));
  dialog.open(
    {
      id: `break ${holder.fence}`,
      facts: [
        [names.length > 1 ? "Locks" : "Lock", locks],
        ["Holder", who(holder)],
        ["Fence", h("code", {}, String(holder.fence))],
      ],
      send: (reason) => breakHold(name, holder.fence, reason),
      noun: "the break",
      nothingHappened: "Nothing was broken",
      hasReason: true,
      closesWhenDone: false,
    },
    identity,
  );
}

/**
 * @param {string} name
 * @param {number} fence
 * @param {string} reason
 * @returns {Promise<Child>} What happened.
 */
async function breakHold(name, fence, reason) {
  const body = { name, fence, reason, holder_is_dead: isDead.checked };
  try {
    const { free_in_ms } = await post("v1/admin/locks/break", body);
    return broken(free_in_ms);
  } catch (failure) {
    if (!(failure instanceof ApiError && failure.code === "not_holder"))
      throw failure;
    // An earlier try may have ended the hold. A browser or a proxy can repeat a request by itself, so even the
    // user's first try may not be the first.
    const end = await lastEnd(name, fence).catch(() => undefined);
    return end ? endedBefore(end) : endUnknown(failure);
  }
}

/**
 * The hold's latest entry in the history. The read is linearizable. The refusal's own `ended` is not: it can lack a
 * break that this node has not applied yet.
 * @param {string} name
 * @param {number} fence
 */
async function lastEnd(name, fence) {
  /** @type {LockHistory} */
  const { holds } = await get("v1/locks/history", { name, limit: HISTORY_MAX });
  return holds.find((hold) => hold.fence === fence);
}

/** @param {number} freeInMs */
function broken(freeInMs) {
  const free =
    freeInMs > 0
      ? `in ${exactDuration(freeInMs)}, at ${zonedClock(nodeTime() + freeInMs)}`
      : "now";
  return `The hold is broken. What it held is free ${free}.`;
}

/** @param {PastHold} end */
function endedBefore({ why, ended_at, broken_by, reason }) {
  const time = zonedClock(Date.parse(ended_at));
  if (why !== "broken")
    return `Nothing was broken: this hold had already ended at ${time} (${styleOf(why).label.toLowerCase()}). ${NEXT_HOLDER}`;
  return [
    `The hold is broken. That happened at ${time}`,
    broken_by && [", by ", text(broken_by)],
    reason && [", with the reason ", quoted(reason)],
    `. ${NEXT_HOLDER}`,
  ];
}

/** @param {ApiError} refusal */
function endUnknown({ message }) {
  return [
    "This hold has ended. The page could not find it in the history, so a break may or may not have ended it. ",
    ["The node says: ", text(message), `. ${NEXT_HOLDER}`],
  ];
}
