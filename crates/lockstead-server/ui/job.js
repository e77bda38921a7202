// One job: what is wrong with it, its schedule, who holds its lock, and its recent runs and missed periods.

import { mayAdminister, mayRead } from "./access.js";
import { chainNotice, chainSection } from "./chains.js";
import { h } from "./dom.js";
import { dateTime, dateTimeIn, duration, relative } from "./format.js";
import { holderTable, waiterSection } from "./hold-tables.js";
import {
  jobNotice,
  runFacts,
  stateBadges,
  whyNoNextRun,
  worstProblem,
} from "./job-state.js";
import { pauseCause } from "./notes.js";
import { openPauseDialog } from "./pause.js";
import { read } from "./quorum.js";
import { getJob, getLock } from "./reads.js";
import { href } from "./routes.js";
import { runsOf, runStrip, runTable, withGaps } from "./runs.js";
import { text } from "./text.js";
import { tiles } from "./tiles.js";
import { orUnknown } from "./trouble.js";
import { detail, empty, none, notice, section, when } from "./widgets.js";

/** @import { Route } from "./routes.js" */
/** @import { Identity, Job, LockDetails, LockHistory, Missed, Run, View } from "./types.js" */
/** @typedef {{ job: Job, lock: LockDetails, history: LockHistory, missed: Missed | null }} Data */

const RUNS_MAX = 30;

/**
 * @param {Route} route
 * @param {Identity} identity
 * @returns {View<Data | null>}
 */
export function jobView({ query }, identity) {
  const name = query.get("name") ?? "";
  return {
    title: name || "Job",
    intervalMs: 2000,
    async load(signal) {
      if (!mayRead(identity, name)) return null;
      const job = await getJob(name, signal);
      if (!job) return null;
      // The history is read after the job, so that a run that ends meanwhile is not missing from both.
      const [lock, history, missed] = await Promise.all([
        getLock(name, signal),
        read("v1/locks/history", { name, limit: RUNS_MAX }, signal),
        orUnknown(read("v1/jobs/missed", { name }, signal)),
      ]);
      return { job, lock, history, missed };
    },
    render(data, moment) {
      if (!mayRead(identity, name))
        return empty("Your key does not allow you to see this job.");
      if (!data)
        return empty([
          "There is no job with this name. ",
          lockPage(name, "Open the lock"),
        ]);
      const { job, lock } = data;
      return [
        status(job, identity, moment.now),
        chainNotice(lock, moment),
        summary(job, moment.now),
        chainSection(lock, moment),
        lock.holders.length > 0 &&
          section("Holder", holderTable(lock, identity, moment)),
        lock.holders.length + lock.waiters.length > 0 &&
          waiterSection(lock, moment),
        recentRuns(data, moment.now),
      ];
    },
  };
}

/**
 * @param {Job} job
 * @param {Identity} identity
 * @param {number} now
 */
function status(job, identity, now) {
  const action = job.paused ? "resume" : "pause";
  const onclick = () => openPauseDialog("job", action, job.name, identity);
  return [
    h(
      "div",
      { class: "status", "data-key": "status" },
      h(
        "p",
        {},
        h("span", { class: "muted" }, "Scheduled job "),
        stateBadges(job),
      ),
      mayAdminister(identity, job.name) &&
        h(
          "button",
          { type: "button", onclick },
          job.paused ? "Resume…" : "Pause…",
        ),
    ),
    jobNotice(job, now),
    lockPauseNotice(job, now),
  ];
}

/**
 * Says that the job's lock is paused. If the job is overdue or has failed, its own notice has the pause as a cause.
 * @param {Job} job
 * @param {number} now
 */
function lockPauseNotice(job, now) {
  if (!job.lock_paused) return null;
  const link = h("p", {}, lockPage(job.name, "Open the lock"));
  const words =
    worstProblem(job)?.kind === "lock_paused" &&
    pauseCause(job.lock_paused, now, "Its lock");
  return notice(
    "warn",
    "No run can start while the lock is paused.",
    words,
    link,
  );
}

/**
 * @param {Data} data
 * @param {number} now
 */
function recentRuns({ job, history, missed }, now) {
  const runs = runsOf(job, history.holds, now);
  const entries = withGaps(runs, missed?.gaps ?? []);
  return section(
    "Recent runs",
    runs.length > 0 ? runStrip(entries) : empty("This job has not run yet."),
    entries.length > 0 && runTable(entries),
    detail(
      history.has_more
        ? "Only the latest runs are shown. "
        : `This node knows every run that ended since ${dateTime(Date.parse(history.since))}. `,
      missed
        ? `Missed periods are known since ${dateTime(Date.parse(missed.since))}. `
        : "Missed periods are not known, because the page could not load them. ",
      lockPage(job.name, "The lock's history"),
    ),
  );
}

/**
 * @param {string} name
 * @param {string} label
 */
function lockPage(name, label) {
  return h("a", { href: href("lock", { name }) }, label);
}

/**
 * @param {Job} job
 * @param {number} now
 */
function summary(job, now) {
  const past = (/** @type {string} */ label, /** @type {Run | null} */ run) =>
    run
      ? { label, value: when(run.started_at, now), remark: runFacts(run) }
      : { label, value: "Never" };
  const grace =
    job.overdue_after_ms !== null &&
    `, overdue after ${duration(job.overdue_after_ms)}`;
  return tiles([
    {
      label: "Schedule",
      value: h("code", {}, text(job.schedule)),
      remark: [text(job.zone), grace],
    },
    { label: "Next run", ...nextRun(job, now) },
    past("Last success", job.last_success),
    past("Last failure", job.last_failure),
  ]);
}

/**
 * @param {Job} job
 * @param {number} now
 */
function nextRun(job, now) {
  const { next_period, zone } = job;
  const obstacle = whyNoNextRun(job);
  if (obstacle || !next_period) return { value: none(), remark: obstacle };
  const time = Date.parse(next_period);
  // The schedule is read in the job's zone, which need not be the browser's.
  const times = new Set([dateTimeIn(time, zone), dateTime(time)]);
  return {
    value: relative(Math.max(time, now), now),
    remark: [...times].map((each) => each && h("div", {}, each)),
  };
}
