// The state of a job, and its cause in words. The node decides whether a job is overdue or has failed.

import { ending, resultOf } from "./endings.js";
import { duration, exactDuration, relative } from "./format.js";
import { pauseCause } from "./notes.js";
import { text } from "./text.js";
import { badge, detail, none, notice, when } from "./widgets.js";

/** @import { Child, Job, JobProblem, Run } from "./types.js" */

/**
 * The worst first. Each `kind` is a field of a job, and a filter of the list.
 * @type {{ kind: JobProblem, label: string, things: string, tone: string }[]}
 */
export const PROBLEMS = [
  { kind: "overdue", label: "Overdue", things: "overdue jobs", tone: "bad" },
  { kind: "failed", label: "Failed", things: "failed jobs", tone: "bad" },
  {
    kind: "lock_paused",
    label: "Lock paused",
    things: "jobs with a paused lock",
    tone: "warn",
  },
];
/** @type {{ kind: JobProblem | "paused" | "running", label: string, tone?: string }[]} */
const STATES = [
  { kind: "paused", label: "Paused" },
  ...PROBLEMS,
  { kind: "running", label: "Running", tone: "info" },
];

/** @type {Record<string, string | undefined>} */
const FAILURES = {
  timed_out: "timed out",
  expired: "let its lock expire",
  broken: "had its lock broken",
};

/** @param {Job} job */
export function worstProblem(job) {
  return PROBLEMS.find(({ kind }) => job[kind]);
}

/**
 * A badge for each state of the job. If it is in none, the result of its last run.
 * @param {Job} job
 * @param {Record<string, Child>} [remarks] A few words to put below the badge of each state.
 */
export function stateBadges(job, remarks = {}) {
  const badges = STATES.filter(({ kind }) => job[kind]).map(
    ({ kind, label, tone }) => [
      badge(label, tone),
      remarks[kind] && detail(remarks[kind]),
    ],
  );
  if (badges.length > 0) return spaced(badges);
  return job.last_start.result === "declared"
    ? badge("Not run yet")
    : ending(resultOf(job.last_start));
}

/**
 * The badges, each with a few words below it.
 * @param {Job} job
 * @param {number} now
 */
export function stateCell(job, now) {
  const { last_start, last_failure, lock_paused, paused } = job;
  const runTime = duration(now - Date.parse(last_start.started_at));
  return stateBadges(job, {
    paused: paused && text(paused.reason),
    overdue: job.overdue && `by ${overdueBy(job, now)}`,
    failed: last_failure && failure(last_failure),
    lock_paused: lock_paused && text(lock_paused.reason),
    running: [`for ${runTime}`, onHost(last_start)],
  });
}

/**
 * Why the job can't start at its next scheduled time, if a pause prevents that.
 * @param {Job} job
 */
export function whyNoNextRun({ paused, lock_paused, next_period }) {
  if (paused) return "not while it is paused";
  if (!lock_paused) return null;
  const isOverByThen =
    Date.parse(lock_paused.until ?? "") <= Date.parse(next_period ?? "");
  return isOverByThen ? null : "not while its lock is paused";
}

/**
 * @param {Job} job An overdue one.
 * @param {number} now
 */
export function overdueBy({ overdue_at }, now) {
  return duration(now - Date.parse(overdue_at ?? ""));
}

/**
 * The sentences that explain a job's problems.
 * @param {Job} job
 * @param {number} now
 * @returns {Child}
 */
export function cause(job, now) {
  const { last_start, last_failure, lock_paused, schedule_error } = job;
  const runTime = duration(now - Date.parse(last_start.started_at));
  const sentences = [
    schedule_error && ["It can't run, because ", text(schedule_error), "."],
    job.failed && last_failure && pastRun(job, last_failure, now),
    job.running && [
      `It has been running${job.failed ? " again" : ""} for ${runTime}`,
      [onHost(last_start), "."],
    ],
    // This one is the last, because it ends with the operator's own words.
    lock_paused && pauseCause(lock_paused, now, "Its lock"),
  ].filter(Boolean);
  return sentences.length > 0
    ? spaced(sentences)
    : pastRun(job, last_start, now);
}

/**
 * Says that a job is paused, is overdue or has failed, if that is so.
 * @param {Job} job
 * @param {number} now
 * @param {Child} [action]
 */
export function jobNotice(job, now, action) {
  if (job.paused) {
    const since = pauseCause(job.paused, now);
    return notice("", "This job is paused.", since, action);
  }
  const problems = [
    job.overdue && `is overdue by ${overdueBy(job, now)}`,
    job.failed && "has failed",
  ].filter(Boolean);
  const title = `This job ${problems.join(" and ")}.`;
  return problems.length > 0 && notice("bad", title, cause(job, now), action);
}

/**
 * When a run began, with its duration and host below.
 * @param {Run | null} run
 * @param {number} now
 */
export function runCell(run, now) {
  return run ? [when(run.started_at, now), detail(runFacts(run))] : none();
}

/** @param {Run} run */
export function runFacts(run) {
  return [
    run.duration_ms !== null && `took ${exactDuration(run.duration_ms)}`,
    onHost(run),
  ];
}

/**
 * A sentence about the job's last run, or about its last failure.
 * @param {Job} job
 * @param {Run} run
 * @param {number} now
 */
function pastRun({ last_start }, run, now) {
  if (run.result === "declared") return "No host has ever started it.";
  const time = Date.parse(run.started_at);
  const ago = now - time < 1000 ? "just now" : relative(time, now);
  if (run.result === "done")
    return `No host has started it since its last success, ${ago}.`;
  const outcome = run.result
    ? (FAILURES[run.result] ?? failedWith(run))
    : "ended without a result";
  const which = run.fence === last_start.fence ? "run" : "run with a result";
  return [`Its last ${which} began ${ago}`, onHost(run), ` and ${outcome}.`];
}

/** @param {Run} run */
function failure({ result, exit_code }) {
  return typeof exit_code === "number"
    ? `exit code ${exit_code}`
    : FAILURES[result ?? ""];
}

/** @param {Run} run */
function failedWith({ exit_code }) {
  return typeof exit_code === "number"
    ? `failed with exit code ${exit_code}`
    : "failed";
}

/** @param {Run} run */
function onHost({ host }) {
  return host && [" on ", text(host)];
}

/** @param {Child[]} parts */
function spaced(parts) {
  return parts.flatMap((part) => [" ", part]).slice(1);
}
