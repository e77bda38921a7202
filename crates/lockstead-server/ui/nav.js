// The counts of trouble in the navigation. No badge means none. A count that is not known shows as "?".

import { readsAll } from "./access.js";
import { deadlockCount } from "./chains.js";
import { byId, h, patch } from "./dom.js";
import { counted, number } from "./format.js";
import { poll } from "./poll.js";
import { hasLongWait } from "./queues.js";
import { hasQuorum } from "./quorum.js";
import {
  loadCluster,
  loadJobTrouble,
  loadWaiting,
  unhealthyMembers,
} from "./trouble.js";

/** @import { Identity } from "./types.js" */
/** @typedef {{ sign: string, tone: string, words: string }} Count The words are for tooltips and screen readers. */

const LOADING = { sign: "…", tone: "", words: "loading" };
const UNKNOWN = { sign: "?", tone: "", words: "state not known" };

/**
 * Keeps the counts up to date until `signal` aborts.
 * @param {Identity} identity
 * @param {AbortSignal} signal
 */
export function startCounts(identity, signal) {
  follow("jobs", signal, jobCount);
  follow("locks", signal, lockCount);
  if (readsAll(identity)) follow("cluster", signal, nodeCount);
}

/**
 * @param {string} view
 * @param {AbortSignal} signal
 * @param {() => Promise<Count | null>} load
 */
function follow(view, signal, load) {
  show(view, LOADING);
  poll(signal, {
    load,
    // Without a quorum, the node's own copy can show trouble, but not that there is none.
    onData: (count) => show(view, count ?? (hasQuorum() ? null : UNKNOWN)),
    onError: () => show(view, UNKNOWN),
  });
}

/**
 * @param {string} view
 * @param {Count | null} count
 */
function show(view, count) {
  patch(
    byId(`${view}-count`, HTMLElement),
    count &&
      h(
        "span",
        { class: `count ${count.tone}`, title: count.words },
        h("span", { "aria-hidden": "true" }, count.sign),
        h("span", { class: "unseen" }, `(${count.words})`),
      ),
  );
}

async function jobCount() {
  const { counts } = await loadJobTrouble();
  const { overdue, failed, overdue_or_failed, lock_paused } = counts;
  const words = `${number(overdue)} overdue, ${number(failed)} failed`;
  return (
    ifAny(overdue_or_failed, "bad", words) ??
    ifAny(lock_paused, "warn", `${number(lock_paused)} with a paused lock`)
  );
}

async function lockCount() {
  const waiting = await loadWaiting();
  const count = waiting.locks.filter(hasLongWait).length;
  return (
    ifAny(waiting.possible_deadlocks, "bad", deadlockCount(waiting)) ??
    ifAny(count, "warn", `${number(count)} with a long wait`)
  );
}

async function nodeCount() {
  const count = unhealthyMembers(await loadCluster()).length;
  if (count === 0 && !hasQuorum())
    return { sign: "!", tone: "bad", words: "no quorum" };
  return ifAny(count, "bad", counted(count, "unhealthy node"));
}

/**
 * @param {number} count
 * @param {string} tone
 * @param {string} words
 */
function ifAny(count, tone, words) {
  return count > 0 ? { sign: number(count), tone, words } : null;
}
