// The first view: everything that needs attention, each with its cause, and then a few of the held locks.

import { h } from "./dom.js";
import { counted, duration, number } from "./format.js";
import { nameOf } from "./holders.js";
import { cause, overdueBy, stateBadge } from "./job-state.js";
import { listLoader, momentOf } from "./listing.js";
import { listLocks, lockTable, longestWait, mainHolder } from "./lock-table.js";
import { emptyPage, scopeNote } from "./paging.js";
import { href } from "./routes.js";
import { text } from "./text.js";
import { countTile, tiles } from "./tiles.js";
import {
  contendedLoader,
  loadJobTrouble,
  loadTotals,
  orUnknown,
  unhealthyMembers,
} from "./trouble.js";
import {
  badge,
  grantNotices,
  jobLink,
  lockLink,
  notice,
  section,
  table,
} from "./widgets.js";

/** @import { Route } from "./routes.js" */
/** @import { Cluster, Contended, Identity, Job, JobTrouble, Listing, Lock, Moment, Totals, View, Waiting } from "./types.js" */
/** @typedef {{ page: Listing<Lock>, jobs: JobTrouble | null, totals: Totals, contended: Contended[] }} Data */

/** The most rows for each kind of trouble, so that one kind can't push another off the first screen. */
const ROWS_MAX = 3;
const LOCKS_MAX = 8;
const START = { q: "", prefix: "", state: "", after: "" };
const OVERDUE = href("jobs", { state: "overdue" });
const FAILED = href("jobs", { state: "failed" });
const WAITED_FOR = href("locks", { state: "waiting" });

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
      const [page, jobs, totals] = await Promise.all([
        loadPage(signal),
        orUnknown(loadJobTrouble()),
        loadTotals(identity),
      ]);
      const queues = totals.waiting?.locks.slice(0, ROWS_MAX) ?? [];
      const contended = await loadContended(queues, signal);
      return { page, jobs, totals, contended };
    },
    render: (data, moment) => [
      data.totals.cluster && grantNotices(data.totals.cluster),
      summary(data, moment),
      scopeNote(identity),
      attention(data, moment),
      section("Held locks", heldLocks(data, identity, moment)),
    ],
  };
}

/**
 * @param {Data} data
 * @param {Moment} moment
 */
function summary({ jobs, totals }, moment) {
  const tile = (
    /** @type {string} */ label,
    /** @type {string} */ tone,
    /** @type {string} */ href,
    /** @type {number | undefined} */ count,
  ) => countTile({ label, tone, href }, count ?? null, moment);
  const waitedFor = totals.waiting?.locks_waited_for;
  const unhealthy = totals.cluster
    ? unhealthyMembers(totals.cluster).length
    : undefined;
  return tiles([
    tile("Overdue jobs", "bad", OVERDUE, jobs?.counts.overdue),
    tile("Failed jobs", "bad", FAILED, jobs?.counts.failed),
    tile("Locks waited for", "warn", WAITED_FOR, waitedFor),
    totals.cluster === undefined
      ? null
      : tile("Unhealthy nodes", "bad", href("cluster"), unhealthy),
  ]);
}

/**
 * @param {Data} data
 * @param {Moment} moment
 */
function attention(data, moment) {
  const { jobs, totals, contended } = data;
  const { waiting, cluster } = totals;
  const jobRows = (/** @type {Job[]} */ some = []) =>
    some.slice(0, ROWS_MAX).map((job) => jobRow(job, moment));
  const rows = [
    ...(cluster ? nodeRows(cluster) : []),
    ...jobRows(jobs?.overdue),
    ...(waiting ? contended.map((one) => lockRow(one, waiting, moment)) : []),
    ...jobRows(jobs?.failed),
  ];
  const unknown = [
    !jobs && "the jobs",
    waiting === null && "the waiters",
    cluster === null && "the nodes",
  ].filter((part) => typeof part === "string");
  const gap =
    unknown.length > 0 &&
    notice(
      "warn",
      "This overview is not complete.",
      `The page could not check ${new Intl.ListFormat("en").format(unknown)}.`,
    );
  if (rows.length === 0) return gap || allClear(data, moment);
  return [
    gap,
    section(
      "Needs attention",
      table("Trouble", ["Name", "State", "Cause"], rows),
      moreLinks(data),
    ),
  ];
}

/**
 * Says that all is well, but only of what was checked just now.
 * @param {Data} data
 * @param {Moment} moment
 */
function allClear({ jobs, totals }, { isCurrent }) {
  const { hold_off_ms, founders, other_clusters } = totals.cluster ?? {};
  const { overdue, failed } = jobs?.counts ?? {};
  const hasNotice = hold_off_ms || founders || other_clusters;
  if (!isCurrent || hasNotice || overdue || failed) return null;
  return totals.cluster
    ? notice(
        "good",
        "Nothing needs attention.",
        "No job is overdue or has failed, nobody waits for a lock, and all nodes are healthy.",
      )
    : notice(
        "",
        "None of your jobs and locks needs attention.",
        "Your key does not allow the page to check the nodes.",
      );
}

/** @param {Data} data */
function moreLinks({ jobs, totals }) {
  const link = (
    /** @type {string} */ things,
    /** @type {string} */ href,
    count = 0,
  ) => count > ROWS_MAX && h("a", { href }, `All ${number(count)} ${things}`);
  const links = [
    link("overdue jobs", OVERDUE, jobs?.counts.overdue),
    link("locks with waiters", WAITED_FOR, totals.waiting?.locks_waited_for),
    link("failed jobs", FAILED, jobs?.counts.failed),
  ];
  return links.some(Boolean) && h("p", { class: "links" }, links);
}

/** @param {Cluster} cluster */
function nodeRows(cluster) {
  return unhealthyMembers(cluster).map(({ member, state, cause }) => ({
    key: `node ${member.id}`,
    tone: "bad",
    cells: [
      h("a", { class: "name", href: href("cluster") }, `Node ${member.id}`),
      badge(state, "bad"),
      [text(member.api), ": ", text(cause), "."],
    ],
  }));
}

/**
 * @param {Job} job
 * @param {Moment} moment
 */
function jobRow(job, { now }) {
  return {
    key: `job ${job.name}`,
    tone: "bad",
    cells: [
      jobLink(job.name),
      stateBadge(job),
      [job.overdue && `Overdue by ${overdueBy(job, now)}. `, cause(job, now)],
    ],
  };
}

/**
 * @param {Contended} contended
 * @param {Waiting} waiting
 * @param {Moment} moment
 */
function lockRow({ queue, lock }, waiting, moment) {
  const wait = longestWait(queue, waiting, moment);
  return {
    key: `lock ${lock.name}`,
    tone: "warn",
    cells: [
      lockLink(lock.name),
      badge(counted(queue.waiting, "waiter"), "warn"),
      [`The longest wait is ${wait}. `, obstacle(lock, moment)],
    ],
  };
}

/**
 * @param {Lock} lock
 * @param {Moment} moment
 */
function obstacle(lock, { now }) {
  const holder = mainHolder(lock);
  if (!holder) return "Nobody holds it.";
  if (holder.cooldown) return "It is in its cooldown.";
  if (holder.done) return "It is kept because its work is done.";
  const time = duration(now - Date.parse(holder.acquired_at));
  const name = nameOf(holder);
  const others = lock.holder_count - 1;
  return [
    `Held for ${time}`,
    name && [" by ", text(name)],
    others > 0 && `, beside ${counted(others, "other holder")}`,
    ".",
  ];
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
