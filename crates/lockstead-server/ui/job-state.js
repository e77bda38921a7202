// The state of a job, and its cause in words.

import { duration, exactDuration, relative } from "./format.js";
import { text } from "./text.js";
import { badge, detail, none, notice, when } from "./widgets.js";

/** @import { Child, Job, JobState, Run } from "./types.js" */

/** @type {Record<string, string | undefined>} */
const FAILURES = {
  timed_out: "timed out",
  expired: "let its lock expire",
  broken: "had its lock broken",
};

/**
 * The one state of a job, by the rule of the API's `state`.
 * @param {Job} job
 * @returns {JobState}
 */
export function stateOf(job) {
  if (job.paused) return "paused";
  if (job.overdue) return "overdue";
  if (job.running) return "running";
  return openFailure(job) ? "failed" : "ok";
}

/**
 * The last failure, unless a run has succeeded since.
 * @param {Job} job
 */
function openFailure({ last_failure, last_success }) {
  return last_failure && last_failure.fence > (last_success?.fence ?? 0)
    ? last_failure
    : null;
}

/** @param {Job} job */
export function isInTrouble(job) {
  return ["overdue", "failed"].includes(stateOf(job));
}

/** @param {Job} job */
export function stateBadge(job) {
  switch (stateOf(job)) {
    case "paused":
      return badge("Paused");
    case "overdue":
      return badge("Overdue", "bad");
    case "running":
      return badge("Running", "info");
    case "failed":
      return badge("Failed", "bad");
    case "ok":
      if (job.last_start.result === "declared") return badge("Not run yet");
      return isLastRun(job, job.last_success)
        ? badge("Succeeded", "good")
        : badge("No result");
  }
}

/**
 * The badge, with a few words below it.
 * @param {Job} job
 * @param {number} now
 */
export function stateCell(job, now) {
  const { last_start, last_failure, paused, running } = job;
  const state = stateOf(job);
  const runTime = duration(now - Date.parse(last_start.started_at));
  return [
    stateBadge(job),
    paused && detail(text(paused.reason)),
    state === "overdue" && detail(`by ${overdueBy(job, now)}`),
    state === "failed" && last_failure && detail(failure(last_failure)),
    running &&
      detail(
        `${state === "running" ? "" : "running "}for ${runTime}`,
        onHost(last_start),
      ),
  ];
}

/**
 * @param {Job} job An overdue one.
 * @param {number} now
 */
export function overdueBy({ overdue_at }, now) {
  return duration(now - Date.parse(overdue_at ?? ""));
}

/**
 * A sentence that says why the job is overdue or has failed.
 * @param {Job} job
 * @param {number} now
 * @returns {Child}
 */
export function cause(job, now) {
  if (job.schedule_error)
    return ["It can't run, because ", text(job.schedule_error), "."];
  const failed = job.running ? null : openFailure(job);
  const start = failed ?? job.last_start;
  const time = Date.parse(start.started_at);
  const ago = now - time < 1000 ? "just now" : relative(time, now);
  if (job.running)
    return [
      `It has been running for ${duration(now - time)}`,
      onHost(start),
      ".",
    ];
  if (start.result === "declared") return "No host has ever started it.";
  if (isLastRun(job, job.last_success))
    return `No host has started it since its last success, ${ago}.`;
  const outcome = failed
    ? (FAILURES[failed.result ?? ""] ?? failedWith(failed))
    : "ended without a result";
  const run = isLastRun(job, start) ? "run" : "run with a result";
  return [`Its last ${run} began ${ago}`, onHost(start), ` and ${outcome}.`];
}

/**
 * What is wrong with a job, if anything is.
 * @param {Job} job
 * @param {number} now
 * @param {Child} [action]
 */
export function jobNotice(job, now, action) {
  const { paused } = job;
  if (paused) {
    const by = paused.by && [" by ", text(paused.by)];
    const since = ["It was paused ", when(paused.at, now), by, ": "];
    const title = "This job is paused.";
    return notice("", title, [since, text(paused.reason)], action);
  }
  if (job.overdue) {
    const title = `This job is overdue by ${overdueBy(job, now)}.`;
    return notice("bad", title, cause(job, now), action);
  }
  return (
    stateOf(job) === "failed" &&
    notice("bad", "This job has failed.", cause(job, now), action)
  );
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
 * @param {Job} job
 * @param {Run | null} run
 */
function isLastRun({ last_start }, run) {
  return last_start.result !== "declared" && run?.fence === last_start.fence;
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
