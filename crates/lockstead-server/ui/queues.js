// The queues of locks. Only a deadlock or a long wait counts as trouble. A standby waits to take over, which is normal
// however long it takes.

import { isCycle, LONG_WAIT_MS } from "./chains.js";
import { counted, duration } from "./format.js";
import { momentOf } from "./listing.js";
import { countTile } from "./tiles.js";

/** @import { Tile } from "./tiles.js" */
/** @import { Moment, Queue, Waiting } from "./types.js" */

/**
 * The waiters that are no standbys, of one lock or of all.
 * @param {Queue | Waiting} queue
 */
export function waiterCount({ waiting, standbys }) {
  return waiting - standbys;
}

/**
 * The queues that have more than standbys.
 * @param {Waiting | null} waiting
 */
export function busyQueues(waiting) {
  return waiting?.locks.filter((queue) => waiterCount(queue) > 0) ?? [];
}

/**
 * How many locks have more than standbys. It may be too low if the list ends before those with only standbys.
 * @param {Waiting} waiting
 */
export function busyCount(waiting) {
  const listed = busyQueues(waiting).length;
  return listed < waiting.locks.length
    ? listed
    : Math.max(listed, waiting.locks_waited_for - waiting.standbys);
}

/** @param {Queue} queue */
export function toneOf(queue) {
  if (isCycle(queue.chain)) return "bad";
  return hasLongWait(queue) ? "warn" : "";
}

/**
 * Whether a waiter other than a standby has waited long for this lock.
 * @param {Queue} queue
 */
export function hasLongWait(queue) {
  return waiterCount(queue) > 0 && queue.longest_wait_ms >= LONG_WAIT_MS;
}

/**
 * The tile that counts the locks with waiters. It has a colour only if one of them is in trouble.
 * @param {Tile} figure
 * @param {Waiting | null} waiting
 * @param {Moment} moment
 * @returns {Tile}
 */
export function waitedForTile(figure, waiting, moment) {
  const count = waiting && busyCount(waiting);
  const tile = countTile({ ...figure, tone: "warn" }, count, moment);
  return waiting?.locks.some(toneOf) ? tile : { ...tile, tone: "" };
}

/** @param {Queue | Waiting} queue */
export function standbyCount({ standbys }) {
  return standbys > 0 && counted(standbys, "standby");
}

/**
 * @param {Queue} queue
 * @param {Waiting} waiting
 * @param {Moment} moment
 */
export function longestWait(queue, waiting, moment) {
  return duration(queue.longest_wait_ms + momentOf(waiting, moment).ageMs);
}

/**
 * The queue that is highest by a figure, or the first of several.
 * @param {Queue[]} queues
 * @param {(queue: Queue) => number} figure
 */
export function highest(queues, figure) {
  return [...queues].sort((a, b) => figure(b) - figure(a)).at(0);
}
