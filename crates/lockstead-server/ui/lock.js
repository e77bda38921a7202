// One lock: its holders, its waiters, what blocks them, and its past holds.

import { mayRead } from "./access.js";
import { cached } from "./cache.js";
import { chainNotice, chainSection } from "./chains.js";
import { h } from "./dom.js";
import { dateTime, exactDuration, number } from "./format.js";
import { mayBeCut, waiterSection } from "./hold-tables.js";
import { findHolders, holderSection } from "./holder-search.js";
import { labels, outcome, terms, who } from "./holders.js";
import { jobNotice } from "./job-state.js";
import { pauseButton, pauseNotice, sequenceSection } from "./notes.js";
import { read } from "./quorum.js";
import { getJob, getLock } from "./reads.js";
import { href } from "./routes.js";
import { timeline } from "./timeline.js";
import { loadWaiting, orUnknown } from "./trouble.js";
import { detail, empty, none, section, table } from "./widgets.js";

/** @import { Found } from "./holder-search.js" */
/** @import { Route } from "./routes.js" */
/** @import { Identity, Job, LockDetails, LockHistory, View } from "./types.js" */

/**
 * @typedef {object} Data
 * @property {LockDetails} lock
 * @property {Found | null} found
 * @property {number | undefined} queueLength
 * @property {LockHistory} history
 * @property {Job | null} job
 */

/** How many past holds are shown: at first, and after each "Show more". The last is the API's limit. */
const HISTORY_SIZES = [25, 100, 1000];
const JOB_KEEP_MS = 5000;

/**
 * @param {Route} route
 * @param {Identity} identity
 * @returns {View<Data | null>}
 */
export function lockView({ query }, identity) {
  const name = query.get("name") ?? "";
  const label = query.get("label") ?? "";
  const limit =
    HISTORY_SIZES.find((size) => String(size) === query.get("holds")) ??
    HISTORY_SIZES[0];
  const loadJob = cached(getJob, JOB_KEEP_MS);
  return {
    title: name || "Lock",
    async load(signal) {
      if (!mayRead(identity, name)) return null;
      const [lock, found, job] = await Promise.all([
        getLock(name, signal),
        findHolders(name, label, signal),
        loadJob(name, signal),
      ]);
      // The history is read last, so that a hold that ends meanwhile is not missing from both.
      const history = await read("v1/locks/history", { name, limit }, signal);
      const queueLength = await queueLengthOf(lock);
      return { lock, found, queueLength, history, job };
    },
    render(data, moment) {
      if (!data) return empty("Your key does not allow you to see this lock.");
      const { lock, found, queueLength, history, job } = data;
      return [
        pauseButton(lock, identity),
        pauseNotice(lock, moment.now),
        chainNotice(lock, moment),
        job && jobNote(job, moment.now),
        chainSection(lock, moment),
        holderSection(lock, found, identity, moment),
        waiterSection(lock, moment, queueLength),
        sequenceSection(lock, moment.now),
        section(
          "History",
          timeline(lock, history.holds, moment),
          isCrowded(lock, queueLength) &&
            detail(
              "The timeline leaves out the newer holders and waiters, as the tables do.",
            ),
          pastHolds(name, history),
          historyNote({ name, label }, history, limit),
        ),
      ];
    },
  };
}

/**
 * A lock comes with only its first waiters. The list of all queues counts them.
 * @param {LockDetails} lock
 */
async function queueLengthOf({ name, waiters }) {
  if (!mayBeCut(waiters)) return waiters.length;
  const waiting = await orUnknown(loadWaiting());
  return waiting?.locks.find((queue) => queue.name === name)?.waiting;
}

/**
 * @param {LockDetails} lock
 * @param {number} [queueLength]
 */
function isCrowded({ holders, holder_count, waiters }, queueLength = 0) {
  return holder_count > holders.length || queueLength > waiters.length;
}

/**
 * The lock of a job that is in trouble is usually free, which must not look as if all were well.
 * @param {Job} job
 * @param {number} now
 */
function jobNote(job, now) {
  const url = href("job", { name: job.name });
  const link = h("a", { href: url }, "Open the job");
  return (
    jobNotice(job, now, h("p", {}, link)) ||
    h("p", { class: "muted" }, "This is the lock of a scheduled job. ", link)
  );
}

/**
 * @param {string} name
 * @param {LockHistory} history
 */
function pastHolds(name, { holds }) {
  if (holds.length === 0)
    return empty("This node knows no past holds of this lock.");
  const rows = holds.map((hold) => ({
    key: `${hold.fence} ${hold.ended_at}`,
    cells: [
      [who(hold), labels(hold)],
      outcome(hold),
      terms(hold, name),
      h("code", {}, String(hold.fence)),
      h(
        "time",
        { datetime: hold.acquired_at },
        dateTime(Date.parse(hold.acquired_at)),
      ),
      hold.waited_ms > 0 ? exactDuration(hold.waited_ms) : none(),
      exactDuration(hold.held_ms),
    ],
  }));
  return table(
    "History",
    ["Holder", "Ended", "Mode", "Fence", "Acquired", "Waited", "Held for"],
    rows,
  );
}

/**
 * @param {{ name: string, label: string }} place
 * @param {LockHistory} history
 * @param {number} limit
 */
function historyNote(place, { holds, has_more, since }, limit) {
  const more = HISTORY_SIZES.find((size) => size > limit);
  return detail(
    `This node knows every hold that ended since ${dateTime(Date.parse(since))}. `,
    has_more && [
      `Only the latest ${number(holds.length)} are shown. `,
      more !== undefined &&
        h("a", { href: href("lock", { ...place, holds: more }) }, "Show more"),
    ],
  );
}
