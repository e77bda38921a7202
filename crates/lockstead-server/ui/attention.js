// The overview's list of everything that needs attention, the worst first, each with its cause.

import {
  chainEnd,
  cycleLines,
  cyclesOf,
  deadlockBadge,
  isCycle,
  program,
} from "./chains.js";
import { h } from "./dom.js";
import { counted, duration, number } from "./format.js";
import {
  cause,
  overdueBy,
  PROBLEMS,
  stateBadges,
  worstProblem,
} from "./job-state.js";
import { momentOf } from "./listing.js";
import { mainHolder } from "./lock-table.js";
import { pauseCause } from "./notes.js";
import {
  busyCount,
  busyQueues,
  hasLongWait,
  highest,
  longestWait,
  waiterCount,
} from "./queues.js";
import { href } from "./routes.js";
import { text } from "./text.js";
import { isQuiet } from "./top.js";
import { unhealthyMembers } from "./trouble.js";
import { badge, jobLink, lockLink, notice, section, table } from "./widgets.js";

/** @import { Cluster, Contended, Job, JobTrouble, Link, Lock, Moment, Top, Totals, Waiting } from "./types.js" */
/** @typedef {{ jobs: JobTrouble | null, totals: Totals, contended: Contended[], top: Top | null }} Data */

/** The most rows for each kind of trouble, so that one kind can't push another off the first screen. */
const ROWS_MAX = 3;
/** A deadlock takes a line for each program. */
const CYCLES_MAX = 2;
const PROGRAMS_MAX = 5;
export const WAITED_FOR = href("locks", { state: "waiting" });

/**
 * The queues that get a row of their own. Of those with a long wait, they are the ones with the longest waits, and in
 * addition the one with the most waiters.
 * @param {Waiting | null} waiting
 */
export function worstQueues(waiting) {
  const queues = busyQueues(waiting).filter(
    (queue) => hasLongWait(queue) && !isCycle(queue.chain),
  );
  const fullest = highest(queues, waiterCount);
  return queues.filter((queue, index) => index < ROWS_MAX || queue === fullest);
}

/**
 * @param {Data} data
 * @param {Moment} moment
 */
export function attention(data, moment) {
  const { jobs, totals, contended } = data;
  const { waiting, cluster } = totals;
  const shownJobs = jobs ? worstJobs(jobs) : [];
  const rows = [
    ...(cluster ? nodeRows(cluster) : []),
    ...(waiting ? cyclesOf(waiting).slice(0, CYCLES_MAX).map(cycleRow) : []),
    ...shownJobs.map((job) => jobRow(job, moment)),
    ...(waiting ? contended.map((one) => lockRow(one, waiting, moment)) : []),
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
      moreLinks(data, shownJobs),
    ),
  ];
}

/**
 * The first few jobs with each problem. A job with several problems is among them once.
 * @param {JobTrouble} trouble
 */
function worstJobs({ first }) {
  /** @type {Job[]} */
  const chosen = [];
  for (const { kind } of PROBLEMS) {
    const others = first[kind].filter(
      (job) => !chosen.some(({ name }) => name === job.name),
    );
    chosen.push(...others.slice(0, ROWS_MAX));
  }
  return chosen;
}

/**
 * Says that all is well, but only of what was checked just now.
 * @param {Data} data
 * @param {Moment} moment
 */
function allClear({ jobs, totals, top }, { isCurrent }) {
  const { hold_off_ms, founders, other_clusters } = totals.cluster ?? {};
  const hasJobProblem = PROBLEMS.some(({ kind }) => jobs?.counts[kind]);
  const hasNotice = hold_off_ms || founders || other_clusters;
  if (!isCurrent || hasNotice || hasJobProblem) return null;
  // Clients that poll can be stuck without a queue, and the page can't tell them from standbys.
  if (!isQuiet(top)) return null;
  const waits = totals.waiting?.standbys
    ? "nobody but standbys has been waiting for over a minute"
    : "nobody has been waiting for over a minute";
  return totals.cluster
    ? notice(
        "good",
        "Nothing needs attention.",
        `No job is overdue or has failed, ${waits}, and all nodes are healthy.`,
      )
    : notice(
        "",
        "None of your jobs and locks needs attention.",
        "Your key does not allow the page to check the nodes.",
      );
}

/**
 * @param {Data} data
 * @param {Job[]} shownJobs
 */
function moreLinks({ jobs, totals: { waiting } }, shownJobs) {
  const link = (
    /** @type {string} */ things,
    /** @type {string} */ href,
    count = 0,
    shown = ROWS_MAX,
  ) => count > shown && h("a", { href }, `All ${number(count)} ${things}`);
  const links = [
    link(
      "cycles of waits",
      WAITED_FOR,
      waiting?.possible_deadlocks,
      CYCLES_MAX,
    ),
    ...PROBLEMS.map(({ kind, things }) =>
      link(
        things,
        href("jobs", { state: kind }),
        jobs?.counts[kind],
        shownJobs.filter((job) => job[kind]).length,
      ),
    ),
    link("locks with waiters", WAITED_FOR, waiting ? busyCount(waiting) : 0),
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

/** @param {Link[]} cycle */
function cycleRow(cycle) {
  const [{ name, fence }] = cycle;
  return {
    key: `cycle ${fence} ${name}`,
    tone: "bad",
    cells: [
      name !== null && lockLink(name),
      deadlockBadge(cycle),
      cycleLines(cycle, PROGRAMS_MAX),
    ],
  };
}

/**
 * @param {Job} job
 * @param {Moment} moment
 */
function jobRow(job, { now }) {
  return {
    key: `job ${job.name}`,
    tone: worstProblem(job)?.tone,
    cells: [
      jobLink(job.name),
      stateBadges(job),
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
  const { chain } = queue;
  // The lock tells more about a holder that waits for nothing.
  const leadsOn =
    chain.length > 1 ||
    chain.some(
      (link) =>
        link.fence === null || link.name !== lock.name || link.waits_for_paused,
    );
  return {
    key: `lock ${lock.name}`,
    tone: "warn",
    cells: [
      lockLink(lock.name),
      badge(counted(waiterCount(queue), "waiter"), "warn"),
      [
        `The longest wait is ${wait}. `,
        lock.paused
          ? pauseCause(lock.paused, moment.now)
          : leadsOn
            ? chainEnd(chain, momentOf(waiting, moment).ageMs)
            : obstacle(lock, moment),
      ],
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
  const others = lock.holder_count - 1;
  return [
    `Held for ${time}`,
    " by ",
    program(holder),
    others > 0 && `, beside ${counted(others, "other holder")}`,
    ".",
    holder.released &&
      " That hold is released, and ends with its running steps.",
  ];
}
