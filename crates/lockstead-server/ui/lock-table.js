// The table of held locks, and the reads that fill it.

import { deadlockBadge, isCycle } from "./chains.js";
import { h } from "./dom.js";
import { counted, number } from "./format.js";
import { labels, modeName, state, timeLeft, who } from "./holders.js";
import { longestWait, standbyCount, toneOf, waiterCount } from "./queues.js";
import { read } from "./quorum.js";
import { badge, detail, lockLink, none, table, when } from "./widgets.js";

/** @import { Lock, Moment, Queue, Waiting } from "./types.js" */

const COLUMNS = [
  "Lock",
  "State",
  "Holder",
  "Mode",
  "Acquired",
  "Time left",
  "Waiters",
];
const LABELS_MAX = 3;

/**
 * @param {Record<string, string | number>} query
 * @param {AbortSignal} signal
 */
export async function listLocks(query, signal) {
  const { locks, next } = await read("v1/locks/list", query, signal);
  return { items: /** @type {Lock[]} */ (locks), next };
}

/**
 * @param {{ lock: Lock, moment: Moment }[]} locks
 * @param {Waiting | null} waiting
 * @param {string} [label] The label by which the holders were chosen.
 */
export function lockTable(locks, waiting, label) {
  const queues = new Map(waiting?.locks.map((queue) => [queue.name, queue]));
  const rows = locks.map(({ lock, moment }) => {
    const queue = queues.get(lock.name);
    return {
      key: lock.name,
      tone: queue && toneOf(queue),
      cells: [
        ...cells(lock, queue, moment, label),
        waiters(queue, waiting, moment),
      ],
    };
  });
  return table("Locks", COLUMNS, rows);
}

/**
 * A lock with several holders is shown by the oldest one that still holds it.
 * @param {Lock} lock
 */
export function mainHolder({ holders }) {
  return holders.find(({ cooldown }) => !cooldown) ?? holders.at(0);
}

/**
 * @param {Lock} lock
 * @param {Queue | undefined} queue
 * @param {Moment} moment
 * @param {string} [label]
 */
function cells(lock, queue, moment, label) {
  const holder = mainHolder(lock);
  const name = [
    // Among many holders, the lock's page might not show this one.
    lockLink(lock.name, lock.holder_count > 1 ? label : ""),
    queue && isCycle(queue.chain) && h("div", {}, deadlockBadge(queue.chain)),
    lock.paused && h("div", {}, badge("Paused", "warn")),
  ];
  // A free lock has waiters if they also need another lock, or during a pause or a hold-off.
  if (!holder) return [name, badge("Free"), none(), none(), none(), none()];
  const limit = holder.limit ?? 0;
  return [
    name,
    state(holder),
    [
      who(holder),
      labels(holder, LABELS_MAX),
      lock.holder_count > 1 &&
        detail(`and ${counted(lock.holder_count - 1, "other holder")}`),
    ],
    [
      modeName(holder),
      limit > 1 &&
        detail(`${number(lock.permits_taken)} of ${counted(limit, "permit")}`),
      holder.names.length > 1 &&
        detail(`with ${counted(holder.names.length - 1, "other lock")}`),
    ],
    when(holder.acquired_at, moment.now),
    timeLeft(
      holder,
      moment,
      queue && waiterCount(queue) > 0 ? queue.chain : null,
    ),
  ];
}

/**
 * @param {Queue | undefined} queue
 * @param {Waiting | null} waiting
 * @param {Moment} moment
 */
function waiters(queue, waiting, moment) {
  if (queue && waiting)
    return [
      waiterCount(queue) > 0 && [
        badge(number(waiterCount(queue)), toneOf(queue)),
        detail(`for ${longestWait(queue, waiting, moment)}`),
      ],
      detail(standbyCount(queue)),
    ];
  if (waiting && waiting.locks.length >= waiting.locks_waited_for)
    return none();
  const title = waiting
    ? "Too many locks have waiters. Open the lock to see its own."
    : "Only the leader knows the waiters.";
  return h("span", { class: "muted", title }, "Unknown");
}
