// The list of held locks. Those that are waited for come first.

import { mayRead } from "./access.js";
import { chainEnd, cycleLines, deadlockBadge, isCycle } from "./chains.js";
import { h } from "./dom.js";
import { counted, number } from "./format.js";
import { listLoader, momentOf } from "./listing.js";
import { listLocks, lockTable } from "./lock-table.js";
import { listPaused, pauseCause, pausedSection } from "./notes.js";
import {
  ageNote,
  cutNotice,
  emptyPage,
  pageLinks,
  prefixNote,
  quoted,
  scopeNote,
} from "./paging.js";
import {
  busyQueues,
  highest,
  longestWait,
  standbyCount,
  toneOf,
  waitedForTile,
  waiterCount,
} from "./queues.js";
import { href, isAt, placeOf } from "./routes.js";
import { lockOffer } from "./search.js";
import { countTile, tiles, unknownTile } from "./tiles.js";
import { contendedLoader, loadTotals } from "./trouble.js";
import {
  detail,
  empty,
  grantNotices,
  lockLink,
  none,
  table,
} from "./widgets.js";

/** @import { Route } from "./routes.js" */
/** @import { Contended, Identity, Listing, Lock, Moment, Page, Place, Queue, Totals, View, Waiting } from "./types.js" */

/** The most locks that are moved to the top of the first page. Each costs a request. */
const FIRST_MAX = 5;
const QUEUES_MAX = 200;

/**
 * @param {Route} route
 * @param {Identity} identity
 * @returns {View<unknown>}
 */
export function locksView(route, identity) {
  const place = placeOf(route, ["waiting"]);
  return place.state === "waiting"
    ? waitedForView({ ...place, label: "" }, identity)
    : heldView(place, identity);
}

/**
 * @param {Place} place
 * @param {Identity} identity
 * @returns {View<{ page: Listing<Lock>, totals: Totals, first: Contended[], paused: Page<Lock> }>}
 */
function heldView(place, identity) {
  const loadPage = listLoader(identity, place, listLocks);
  const loadContended = contendedLoader();
  return {
    title: "Locks",
    async load(signal) {
      const [page, totals, paused] = await Promise.all([
        loadPage(signal),
        loadTotals(identity),
        listPaused(place, signal),
      ]);
      const queues =
        place.after + place.label === ""
          ? queuesAt(place, busyQueues(totals.waiting))
          : [];
      const first = await loadContended(queues.slice(0, FIRST_MAX), signal);
      return { page, totals, first, paused };
    },
    render({ page, totals, first, paused }, moment) {
      const names = new Set(first.map(({ lock }) => lock.name));
      const rows = [
        ...first.map((each) => ({ ...each, moment: momentOf(each, moment) })),
        ...page.items
          .filter(({ name }) => !names.has(name))
          .map((lock) => ({ lock, moment: momentOf(page, moment) })),
      ];
      return [
        summary(totals, place, moment),
        scopeNote(identity),
        prefixNote("locks", place),
        labelNote(place),
        pausedSection(paused, moment.now),
        paused.items.length > 0 && h("h2", {}, "Held locks"),
        cutNotice("locks", place, page),
        first.length > 0 && moreQueues(place, totals.waiting),
        rows.length > 0
          ? lockTable(rows, totals.waiting, place.label)
          : emptyPage(identity, place, page, "held locks", "-- sleep 60"),
        ageNote(page),
        place.q !== "" && elsewhere(place, identity),
        pageLinks("locks", place, page.next),
      ];
    },
  };
}

/**
 * @param {Place} place
 * @param {Identity} identity
 * @returns {View<Totals>}
 */
function waitedForView(place, identity) {
  return {
    title: "Locks",
    load: () => loadTotals(identity),
    render: (totals, moment) => [
      summary(totals, place, moment),
      scopeNote(identity),
      prefixNote("locks", place),
      totals.waiting
        ? queueTable(totals.waiting, place, identity, moment)
        : empty("The waiters are not known: the leader has not answered."),
    ],
  };
}

/**
 * @param {Waiting} waiting
 * @param {Place} place
 * @param {Identity} identity
 * @param {Moment} moment
 */
function queueTable(waiting, place, identity, moment) {
  const queues = queuesAt(place, waiting.locks);
  const rows = queues.slice(0, QUEUES_MAX).map((queue) => ({
    key: queue.name,
    tone: toneOf(queue),
    cells: [
      lockLink(queue.name),
      [
        waiterCount(queue) > 0 && number(waiterCount(queue)),
        detail(standbyCount(queue)),
      ],
      waiterCount(queue) > 0 ? longestWait(queue, waiting, moment) : none(),
      isCycle(queue.chain)
        ? [deadlockBadge(queue.chain), cycleLines(queue.chain, 1)]
        : queue.paused
          ? pauseCause(queue.paused, moment.now)
          : (chainEnd(queue.chain, momentOf(waiting, moment).ageMs) ?? none()),
    ],
  }));
  const isCut = waiting.locks.length < waiting.locks_waited_for;
  return [
    rows.length > 0
      ? table("Queues", ["Lock", "Waiters", "Longest wait", "Cause"], rows)
      : emptyPage(identity, place, { isCut }, "locks with waiters"),
    queues.length > rows.length &&
      detail(`Only the first ${QUEUES_MAX} are shown.`),
    isCut &&
      detail(
        `The page knows only the ${number(waiting.locks.length)} locks with the longest waits and queues.`,
      ),
  ];
}

/**
 * @param {Place} place
 * @param {Queue[]} queues
 */
function queuesAt(place, queues) {
  return queues.filter(({ name }) => isAt(place, name));
}

/** @param {Place} place */
function labelNote(place) {
  if (place.label === "") return null;
  return h(
    "p",
    { class: "muted", "data-key": "label" },
    ["Only holders with the label ", quoted(place.label), " are shown. "],
    h(
      "a",
      { href: href("locks", { ...place, label: "", after: "" }) },
      "Show all",
    ),
  );
}

/**
 * @param {Totals} totals
 * @param {Place} place
 * @param {Moment} moment
 */
function summary({ waiting, cluster }, place, moment) {
  const filterBy = (/** @type {string} */ state) => ({
    href: href("locks", { ...place, state, label: "", after: "" }),
    isChosen: state === place.state,
  });
  const all = { label: "All holds", ...filterBy("") };
  const waitedFor = {
    label: "Waited for",
    remark:
      waiting &&
      [
        waiterCount(waiting) > 0 &&
          `by ${counted(waiterCount(waiting), "waiter")}`,
        waiting.standbys > 0 && `not counting ${standbyCount(waiting)}`,
      ]
        .filter(Boolean)
        .join(", "),
    ...filterBy("waiting"),
  };
  const longest = highest(
    busyQueues(waiting),
    (queue) => queue.longest_wait_ms,
  );
  const label = "Longest wait";
  return [
    cluster && grantNotices(cluster),
    tiles([
      cluster === undefined
        ? { ...all, value: none(), remark: "not counted for your key" }
        : countTile(all, cluster && cluster.live_records, moment),
      waitedForTile(waitedFor, waiting, moment),
      waiting && longest
        ? {
            label,
            value: longestWait(longest, waiting, moment),
            href: href("lock", { name: longest.name }),
          }
        : waiting && moment.isCurrent
          ? { label, value: none() }
          : unknownTile({ label }),
    ]),
  ];
}

/**
 * @param {Place} place
 * @param {Waiting | null} waiting
 */
function moreQueues(place, waiting) {
  if (queuesAt(place, busyQueues(waiting)).length <= FIRST_MAX) return null;
  const all = href("locks", { ...place, state: "waiting" });
  return h(
    "p",
    { class: "muted links", "data-key": "more" },
    `The list begins with ${FIRST_MAX} of the locks that have waiters. The other rows are sorted by name.`,
    h("a", { href: all }, "Show all locks with waiters"),
  );
}

/**
 * The places to look for a lock that is not held.
 * @param {Place} place
 * @param {Identity} identity
 */
function elsewhere({ q }, identity) {
  return h(
    "p",
    { class: "muted", "data-key": "elsewhere" },
    "Free locks are not listed here. Search ",
    h("a", { href: href("activity", { q }) }, "recent activity"),
    " or ",
    h("a", { href: href("jobs", { q }) }, "jobs"),
    q.includes("=") && [
      ", list the ",
      h("a", { href: href("locks", { label: q }) }, "holders with this label"),
    ],
    lockOffer(q, (name) => mayRead(identity, name)),
    ".",
  );
}
