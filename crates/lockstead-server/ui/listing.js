// The loading of lists and searches, at a bounded cost for the node.

import { mayReadUnder } from "./access.js";
import { nodeTime } from "./api.js";
import { cached } from "./cache.js";

/** @import { Identity, Listing, Moment, Page, Place } from "./types.js" */

/**
 * @template T
 * @typedef {(query: Record<string, string | number>, signal: AbortSignal) => Promise<Page<T>>} Source
 */

export const PAGE_SIZE = 50;
/** A node looks at about 25,000 names for one request. A search goes on at most this often, and then stops. */
export const STEPS_MAX = 7;
const SEARCH_KEEP_MS = 2000;
/** A search that had to go on is repeated only after this time for each of its requests. */
const STEP_KEEP_MS = 5000;

/**
 * Makes the function that loads one page of locks or jobs.
 * @template {{ name: string }} T
 * @param {Identity} identity
 * @param {Place} place
 * @param {Source<T>} source
 * @returns {(signal: AbortSignal) => Promise<Listing<T>>}
 */
export function listLoader(identity, place, source) {
  const load = async (/** @type {AbortSignal} */ signal) => {
    const page = await loadPage(place, source, signal);
    const mayBePrefix =
      place.q !== "" &&
      place.q.startsWith(place.prefix) &&
      mayReadUnder(identity, place.q);
    if (page.isCut && mayBePrefix) {
      // A prefix needs no scan. So a name that is typed from its start is found however many come before it.
      const rest = { ...place, q: "", prefix: place.q, after: page.next ?? "" };
      page.items.push(...(await loadPage(rest, source, signal)).items);
    }
    return { ...page, time: nodeTime() };
  };
  return cached(load, (listing) =>
    keepMs(listing, place.q + place.label === "" ? 0 : SEARCH_KEEP_MS),
  );
}

/**
 * How long a listing is shown before it is loaded again.
 * @param {{ steps: number }} listing
 * @param {number} [usualMs] The time for one that took no extra steps.
 */
export function keepMs({ steps }, usualMs = 0) {
  return steps > 0 ? (steps + 1) * STEP_KEEP_MS : usualMs;
}

/**
 * The moment for which rows are drawn that were loaded at `time`. The rows of a long search stand still, because
 * their locks are renewed many times before it is repeated.
 * @param {{ time: number, steps?: number }} loaded
 * @param {Moment} moment
 * @returns {Moment}
 */
export function momentOf({ time, steps }, moment) {
  if (steps) return { ...moment, now: time, ageMs: 0 };
  const ageMs = moment.isCurrent ? Math.max(0, moment.now - time) : 0;
  return { ...moment, ageMs };
}

/**
 * @template T
 * @param {Place} place
 * @param {Source<T>} source
 * @param {AbortSignal} signal
 */
async function loadPage({ q, prefix, label, after }, source, signal) {
  /** @type {T[]} */
  const items = [];
  for (let steps = 0; ; steps += 1) {
    const query = {
      prefix,
      contains: q,
      label,
      after,
      limit: PAGE_SIZE - items.length,
    };
    const { next, items: found } = await source(query, signal);
    items.push(...found);
    const isCut = next !== null && q + label !== "" && items.length < PAGE_SIZE;
    if (!isCut || steps === STEPS_MAX) return { items, next, steps, isCut };
    after = next;
  }
}
