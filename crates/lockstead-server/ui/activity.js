// Recent activity: the holds that have ended, the latest first. It finds a lock that is free now.

import { readableRanges } from "./access.js";
import { nodeTime } from "./api.js";
import { cached } from "./cache.js";
import { h } from "./dom.js";
import { dateTime, exactDuration } from "./format.js";
import { labels, outcome, who } from "./holders.js";
import { keepMs, momentOf, PAGE_SIZE, STEPS_MAX } from "./listing.js";
import {
  ageNote,
  cutNotice,
  emptyPage,
  pageLinks,
  prefixNote,
  scopeNote,
} from "./paging.js";
import { read } from "./quorum.js";
import { href, placeOf } from "./routes.js";
import { matches, text } from "./text.js";
import { detail, jobLink, lockLink, table, when } from "./widgets.js";

/** @import { Range } from "./access.js" */
/** @import { Route } from "./routes.js" */
/** @import { Identity, Listing, LockHistory, PastHold, Place, View } from "./types.js" */
/** @typedef {Listing<PastHold> & { since: number, unfinished: Range[] }} Activity */

const COLUMNS = ["Lock", "Result", "Holder", "Ended", "Held for"];
/** For a prefix, a node goes through its whole history. */
const KEEP_MS = 5000;
const LABELS_MAX = 3;

/**
 * @param {Route} route
 * @param {Identity} identity
 * @returns {View<Activity>}
 */
export function activityView(route, identity) {
  const place = placeOf(route, []);
  const ranges = readableRanges(identity, place.prefix).filter(
    ({ name, isPrefix }) => isPrefix || matches(name, place.q),
  );
  return {
    title: "Activity",
    load: cached(
      (signal) => loadActivity(ranges, place, signal),
      (activity) => keepMs(activity, KEEP_MS),
    ),
    render(activity, moment) {
      const { now } = momentOf(activity, moment);
      const rows = activity.items.map((hold) => ({
        key: `${hold.fence} ${hold.name}`,
        cells: cells(hold, now),
      }));
      return [
        scopeNote(identity),
        prefixNote("activity", place),
        cutNotice("activity", place, activity),
        rows.length > 0
          ? table("Activity", COLUMNS, rows)
          : emptyPage(identity, place, activity, "past holds"),
        ranges.length > 1 && olderLinks(activity.unfinished, place),
        ageNote(activity),
        ranges.length > 0 &&
          detail(
            `This node knows every hold that ended since ${dateTime(activity.since)}.`,
          ),
        pageLinks("activity", place, activity.next),
      ];
    },
  };
}

/**
 * The latest holds of all ranges. Only a single range has pages, because each has its own `next`.
 * @param {Range[]} ranges
 * @param {Place} place
 * @param {AbortSignal} signal
 * @returns {Promise<Activity>}
 */
async function loadActivity(ranges, place, signal) {
  const parts = [];
  let steps = 0;
  for (const range of ranges) {
    const part = await loadRange(range, place, STEPS_MAX - steps, signal);
    steps += part.steps;
    parts.push(part);
  }
  const all = parts.flatMap(({ holds }) => holds);
  if (parts.length > 1)
    all.sort((a, b) => Date.parse(b.ended_at) - Date.parse(a.ended_at));
  const items = all.slice(0, PAGE_SIZE);
  const unfinished = parts.filter(
    ({ holds, next }) => next || holds.some((hold) => !items.includes(hold)),
  );
  return {
    items,
    next: parts.length === 1 ? parts[0].next : null,
    isCut:
      place.q !== "" &&
      parts.some(({ holds, next }) => next && holds.length < PAGE_SIZE),
    steps,
    time: nodeTime(),
    since: Math.max(...parts.map(({ since }) => Date.parse(since))),
    unfinished: unfinished.map(({ range }) => range),
  };
}

/**
 * @param {Range} range
 * @param {Place} place
 * @param {number} stepsMax
 * @param {AbortSignal} signal
 */
async function loadRange(range, { q, after }, stepsMax, signal) {
  /** @type {Record<string, string>} */
  const names = range.isPrefix
    ? { prefix: range.name, contains: q }
    : { name: range.name };
  /** @type {PastHold[]} */
  const holds = [];
  for (let steps = 0; ; steps += 1) {
    const query = { ...names, after, limit: PAGE_SIZE - holds.length };
    // The API needs `prefix` even if it is empty, and empty values are left out of a query.
    const path = `v1/locks/history${range.name === "" ? "?prefix=" : ""}`;
    /** @type {LockHistory} */
    const { next, since, holds: found } = await read(path, query, signal);
    holds.push(...found);
    if (!next || q === "" || holds.length === PAGE_SIZE || steps === stepsMax)
      return { range, holds, next, since, steps };
    after = next;
  }
}

/**
 * @param {Range[]} ranges
 * @param {Place} place
 */
function olderLinks(ranges, { q }) {
  const links = ranges.map(({ name, isPrefix }) => {
    const url = href("activity", { q, prefix: name });
    return isPrefix
      ? h("a", { class: "name", href: url }, text(`${name}*`))
      : lockLink(name);
  });
  return (
    links.length > 0 &&
    h("p", { class: "muted links" }, "There are older holds of:", links)
  );
}

/**
 * @param {PastHold} hold
 * @param {number} now
 */
function cells(hold, now) {
  return [
    hold.period ? jobLink(hold.name) : lockLink(hold.name),
    outcome(hold),
    [who(hold), labels(hold, LABELS_MAX)],
    [when(hold.ended_at, now), detail(dateTime(Date.parse(hold.ended_at)))],
    exactDuration(hold.held_ms),
  ];
}
