// Recent activity: the holds that have ended, the latest first. It finds a lock that is free now.

import { nodeTime } from "./api.js";
import { cached } from "./cache.js";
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
import { placeOf } from "./routes.js";
import { detail, jobLink, lockLink, table, when } from "./widgets.js";

/** @import { Route } from "./routes.js" */
/** @import { Identity, Listing, LockHistory, PastHold, Place, View } from "./types.js" */
/** @typedef {Listing<PastHold> & { since: number }} Activity */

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
  return {
    title: "Activity",
    load: cached(
      (signal) => loadActivity(place, signal),
      (activity) => keepMs(activity, KEEP_MS),
    ),
    render(activity, moment) {
      const { now } = momentOf(activity, moment);
      const rows = activity.items.map((hold) => ({
        key: `${hold.fence} ${hold.ended_at} ${hold.name}`,
        cells: cells(hold, now),
      }));
      return [
        scopeNote(identity),
        prefixNote("activity", place),
        cutNotice("activity", place, activity),
        rows.length > 0
          ? table("Activity", COLUMNS, rows)
          : emptyPage(identity, place, activity, "past holds"),
        ageNote(activity),
        detail(
          `This node knows every hold that ended since ${dateTime(activity.since)}.`,
        ),
        pageLinks("activity", place, activity.next),
      ];
    },
  };
}

/**
 * @param {Place} place
 * @param {AbortSignal} signal
 * @returns {Promise<Activity>}
 */
async function loadActivity({ q, prefix, after }, signal) {
  // The API needs `prefix` even if it is empty, and empty values are left out of a query.
  const path = `v1/locks/history${prefix === "" ? "?prefix=" : ""}`;
  /** @type {PastHold[]} */
  const items = [];
  for (let steps = 0; ; steps += 1) {
    const query = {
      prefix,
      contains: q,
      after,
      limit: PAGE_SIZE - items.length,
    };
    /** @type {LockHistory} */
    const { next, since, holds } = await read(path, query, signal);
    items.push(...holds);
    const isCut = Boolean(next) && q !== "" && items.length < PAGE_SIZE;
    if (!next || !isCut || steps === STEPS_MAX)
      return {
        items,
        next,
        isCut,
        steps,
        time: nodeTime(),
        since: Date.parse(since),
      };
    after = next;
  }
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
