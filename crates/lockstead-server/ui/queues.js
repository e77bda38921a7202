// The queues of locks. A standby waits to take over, which is normal, so it never counts as trouble.

import { isCycle } from "./chains.js";
import { counted, duration } from "./format.js";
import { momentOf } from "./listing.js";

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
  return waiterCount(queue) > 0 ? "warn" : "";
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
