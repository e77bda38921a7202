// The list of held locks.

import { mayRead, readablePage, readsAll } from "./access.js";
import { get, getCluster, getLock } from "./api.js";
import { h } from "./dom.js";
import { counted, duration, number } from "./format.js";
import { labels, modeName, state, timeLeft, who } from "./holders.js";
import { emptyPage, pageLinks, scopeNote } from "./paging.js";
import { placeOf } from "./routes.js";
import {
  badge,
  detail,
  holdOffNotice,
  lockLink,
  none,
  table,
  tiles,
  when,
} from "./widgets.js";

/** @import { Route } from "./routes.js" */
/** @import { Cluster, Identity, Lock, Moment, Page, View, Waiting } from "./types.js" */
/** @typedef {{ waiting: Waiting, cluster: Cluster }} Totals Only for a key that reads everything. */

const COLUMNS = ["Lock", "State", "Holder", "Mode", "Acquired", "Time left"];
const WAITED_FOR_MAX = 1000;
const LABELS_MAX = 3;

/**
 * @param {Route} route
 * @param {Identity} identity
 * @returns {View<{ page: Page<Lock>, totals: Totals | null }>}
 */
export function locksView(route, identity) {
  const place = placeOf(route);
  return {
    title: "Locks",
    async load(signal) {
      const page = await readablePage(identity, place, source(signal));
      if (!readsAll(identity)) return { page, totals: null };
      const waiting = await get(
        "v1/locks/waiting",
        { limit: WAITED_FOR_MAX },
        signal,
      );
      return { page, totals: { waiting, cluster: await getCluster(signal) } };
    },
    render({ page, totals }, moment) {
      const rows = page.items.map((lock) => ({
        key: lock.name,
        cells: [
          ...cells(lock, moment),
          ...(totals ? [waiters(lock, totals.waiting)] : []),
        ],
      }));
      const { prefix, after } = place;
      const mayBeFree =
        prefix !== "" &&
        after === "" &&
        page.items[0]?.name !== prefix &&
        mayRead(identity, prefix);
      return [
        totals && [holdOffNotice(totals.cluster), summary(totals)],
        scopeNote(identity),
        rows.length > 0
          ? table("Locks", totals ? [...COLUMNS, "Waiters"] : COLUMNS, rows)
          : emptyPage(identity, place, "held locks", "-- sleep 60"),
        mayBeFree &&
          h(
            "p",
            { class: "muted" },
            "Nobody holds a lock with exactly this name. See its history: ",
            lockLink(prefix),
          ),
        pageLinks("locks", place, page.next),
      ];
    },
  };
}

/** @param {AbortSignal} signal */
function source(signal) {
  return {
    /**
     * @param {Record<string, string | number>} query
     * @returns {Promise<Page<Lock>>}
     */
    async list(query) {
      const { locks, next } = await get("v1/locks/list", query, signal);
      return { items: locks, next };
    },
    /** @param {string} name */
    async get(name) {
      const lock = await getLock(name, signal);
      return lock.holder_count > 0 ? lock : null;
    },
  };
}

/** @param {Totals} totals */
function summary({ waiting, cluster }) {
  return tiles([
    ["Holds", number(cluster.live_records)],
    ["Waiters", number(waiting.waiting)],
    [
      "Longest wait",
      waiting.waiting > 0 ? duration(waiting.longest_wait_ms) : none(),
    ],
  ]);
}

/**
 * A lock with several holders is shown by the oldest one that still holds it.
 * @param {Lock} lock
 * @param {Moment} moment
 */
function cells(lock, moment) {
  const holder =
    lock.holders.find(({ cooldown }) => !cooldown) ?? lock.holders[0];
  const limit = holder.limit ?? 0;
  return [
    lockLink(lock.name),
    state(holder),
    [who(holder), labels(holder, LABELS_MAX)],
    [
      modeName(holder),
      lock.holder_count > 1 && detail(counted(lock.holder_count, "holder")),
      limit > 1 &&
        detail(`${number(lock.permits_taken)} of ${counted(limit, "permit")}`),
      holder.names.length > 1 &&
        detail(`with ${counted(holder.names.length - 1, "other lock")}`),
    ],
    when(holder.acquired_at, moment.now),
    timeLeft(holder, moment),
  ];
}

/**
 * @param {Lock} lock
 * @param {Waiting} waiting
 */
function waiters(lock, waiting) {
  const queue = waiting.locks.find(({ name }) => name === lock.name);
  if (queue) return badge(number(queue.waiting), "warn");
  if (waiting.locks.length >= waiting.locks_waited_for) return none();
  return h(
    "span",
    {
      class: "muted",
      title: "Too many locks have waiters. Open the lock to see its own.",
    },
    "?",
  );
}
