// The first view: everything that needs attention, recent refusals and expiries, and a few of the held locks.

import { attention, WAITED_FOR, worstQueues } from "./attention.js";
import { h } from "./dom.js";
import { listLoader, momentOf } from "./listing.js";
import { listLocks, lockTable } from "./lock-table.js";
import { emptyPage, scopeNote } from "./paging.js";
import { waitedForTile } from "./queues.js";
import { href } from "./routes.js";
import { countTile, tiles } from "./tiles.js";
import { hottestTile, loadRecent, setbackSection } from "./top.js";
import {
  contendedLoader,
  loadJobTrouble,
  loadTotals,
  orUnknown,
  unhealthyMembers,
} from "./trouble.js";
import { grantNotices, section } from "./widgets.js";

/** @import { Data as Trouble } from "./attention.js" */
/** @import { Route } from "./routes.js" */
/** @import { Identity, Listing, Lock, Moment, View } from "./types.js" */
/** @typedef {Trouble & { page: Listing<Lock> }} Data */

const OVERDUE = href("jobs", { state: "overdue" });
const FAILED = href("jobs", { state: "failed" });
const LOCKS_MAX = 8;
const START = { q: "", prefix: "", state: "", label: "", after: "" };

/**
 * @param {Route} _route
 * @param {Identity} identity
 * @returns {View<Data>}
 */
export function overviewView(_route, identity) {
  const loadPage = listLoader(identity, START, (query, signal) =>
    listLocks({ ...query, limit: LOCKS_MAX }, signal),
  );
  const loadContended = contendedLoader();
  return {
    title: "Overview",
    async load(signal) {
      const [page, jobs, totals, top] = await Promise.all([
        loadPage(signal),
        orUnknown(loadJobTrouble()),
        loadTotals(identity),
        loadRecent(),
      ]);
      const queues = worstQueues(totals.waiting);
      const contended = await loadContended(queues, signal);
      return { page, jobs, totals, top, contended };
    },
    render: (data, moment) => [
      data.totals.cluster && grantNotices(data.totals.cluster),
      summary(data, moment),
      scopeNote(identity),
      attention(data, moment),
      setbackSection(data.top),
      section("Held locks", heldLocks(data, identity, moment)),
    ],
  };
}

/**
 * @param {Data} data
 * @param {Moment} moment
 */
function summary({ jobs, totals, top }, moment) {
  const tile = (
    /** @type {string} */ label,
    /** @type {string} */ tone,
    /** @type {string} */ href,
    /** @type {number | undefined} */ count,
  ) => countTile({ label, tone, href }, count ?? null, moment);
  const waitedFor = { label: "Locks waited for", href: WAITED_FOR };
  const unhealthy = totals.cluster
    ? unhealthyMembers(totals.cluster).length
    : undefined;
  return tiles([
    tile("Overdue jobs", "bad", OVERDUE, jobs?.counts.overdue),
    tile("Failed jobs", "bad", FAILED, jobs?.counts.failed),
    waitedForTile(waitedFor, totals.waiting, moment),
    totals.cluster === undefined
      ? null
      : tile("Unhealthy nodes", "bad", href("cluster"), unhealthy),
    hottestTile(top),
  ]);
}

/**
 * @param {Data} data
 * @param {Identity} identity
 * @param {Moment} moment
 */
function heldLocks({ page, totals }, identity, moment) {
  if (page.items.length === 0)
    return emptyPage(identity, START, page, "held locks", "-- sleep 60");
  const rows = page.items
    .slice(0, LOCKS_MAX)
    .map((lock) => ({ lock, moment: momentOf(page, moment) }));
  const hasMore = page.next !== null || page.items.length > rows.length;
  return [
    lockTable(rows, totals.waiting),
    hasMore && h("p", {}, h("a", { href: href("locks") }, "All held locks")),
  ];
}
