// The loading of lists and searches, within the key's scopes and at a bounded cost for the node.

import { compareBytes, readableRanges } from "./access.js";
import { nodeTime } from "./api.js";
import { cached } from "./cache.js";
import { matches } from "./text.js";

/** @import { Identity, Listing, Moment, Page, Place } from "./types.js" */

/**
 * @template T
 * @typedef {object} Source
 * @property {(query: Record<string, string | number>) => Promise<Page<T>>} list
 * @property {(name: string) => Promise<T | null>} get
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
 * @param {(signal: AbortSignal) => Source<T>} sourceFor
 * @returns {(signal: AbortSignal) => Promise<Listing<T>>}
 */
export function listLoader(identity, place, sourceFor) {
  const load = async (/** @type {AbortSignal} */ signal) => {
    const source = sourceFor(signal);
    const page = await readablePage(identity, place, source);
    if (page.isCut && place.q !== "" && place.q.startsWith(place.prefix)) {
      // A prefix needs no scan. So a name that is typed from its start is found however many come before it.
      const rest = { ...place, q: "", prefix: place.q, after: page.next ?? "" };
      page.items.push(...(await readablePage(identity, rest, source)).items);
    }
    return { ...page, time: nodeTime() };
  };
  return cached(load, (listing) =>
    keepMs(listing, place.q === "" ? 0 : SEARCH_KEEP_MS),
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
 * One page of what the key may read. The API refuses a prefix that is wider than a scope, so this goes through the
 * scopes in the order of their names.
 * @template {{ name: string }} T
 * @param {Identity} identity
 * @param {Place} place
 * @param {Source<T>} source
 */
async function readablePage(identity, { q, prefix, after }, source) {
  /** @type {T[]} */
  const items = [];
  let steps = 0;
  const end = (/** @type {string | null} */ next) => ({
    items,
    next,
    steps,
    isCut: next !== null && q !== "" && items.length < PAGE_SIZE,
  });
  for (const { name, isPrefix } of readableRanges(identity, prefix)) {
    const isBegun = isPrefix && after.startsWith(name);
    if (!isBegun && compareBytes(name, after) <= 0) continue;
    if (items.length === PAGE_SIZE) return end(items[PAGE_SIZE - 1].name);
    if (!isPrefix) {
      const item = matches(name, q) && (await source.get(name));
      if (item) items.push(item);
      continue;
    }
    for (let cursor = isBegun ? after : ""; ; steps += 1) {
      const limit = PAGE_SIZE - items.length;
      const query = { prefix: name, contains: q, after: cursor, limit };
      const page = await source.list(query);
      items.push(...page.items);
      if (page.next === null) break;
      if (q === "" || items.length === PAGE_SIZE || steps === STEPS_MAX)
        return end(page.next);
      cursor = page.next;
    }
  }
  return end(null);
}
