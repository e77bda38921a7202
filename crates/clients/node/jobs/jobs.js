// Scheduled jobs: their records, their declaration, and the release that records
// a success.

"use strict";

const { DECLARE_JOB, GET_JOB, RELEASE } = require("../protocol/responses.js");
const { RetryLoop } = require("../retry/loop.js");
const { harmless } = require("../platform/log.js");

/**
 * @typedef {import("../retry/cluster.js").Cluster} Cluster
 * @typedef {import("../protocol/responses.js").Json} Json
 * @typedef {import("../protocol/values.js").Due} Due
 * @typedef {Error & { code?: string }} Failure
 */

// A job that starts later than this in its period may have a wrong schedule.
const LATE_MAX = 5 * 60_000;

/**
 * @param {Cluster} cluster
 * @param {string} name
 * @returns {Promise<Json | undefined>}
 */
async function readJob(cluster, name) {
  const query = new URLSearchParams({ name });
  try {
    return (await cluster.call(GET_JOB, { query })).answer;
  } catch (error) {
    if (/** @type {Failure} */ (error).code !== "unknown_job") throw error;
    return undefined;
  }
}

/**
 * Resolves to when the next period begins.
 *
 * @param {Cluster} cluster
 * @param {string} name
 * @param {Pick<Due, "schedule" | "zone" | "zoneRule"> & { overdueAfter?: number, signal?: AbortSignal }} terms
 */
async function declareJob(cluster, name, terms) {
  const body = {
    name,
    schedule: terms.schedule,
    zone: terms.zone,
    zone_rule: terms.zoneRule,
    overdue_after_ms: terms.overdueAfter || undefined,
  };
  const options = { body, signal: terms.signal };
  const { answer } = await cluster.call(DECLARE_JOB, options);
  return new Date(answer.next_period);
}

/**
 * Releases a lock as done. Rejects as a lost lock unless a node confirms it.
 *
 * @param {Cluster} cluster
 * @param {import("../renewer/hold.js").Lease} lease
 * @param {number} fence
 * @param {number} timeout for how long the lock is still valid
 */
async function releaseDone(cluster, lease, fence, timeout) {
  const { proof, hedgeDelay } = lease;
  const body = { ...proof, result: "done" };
  const options = { body, timeout, hedgeDelay, persists: true };
  const loop = new RetryLoop(cluster, RELEASE, options);
  try {
    await loop.reply;
  } catch (error) {
    // Only the record says whether an earlier try has released the lock, or
    // whether it has expired.
    if (loop.mayHaveTakenEffect) {
      const job = await readJob(cluster, proof.name).catch(() => undefined);
      if (job?.last_success?.fence === fence) return;
    }
    const { code, message } = /** @type {Failure} */ (error);
    const isTold = code === "not_holder" || code === "wrong_cluster";
    throw lease.recordLoss(
      isTold ? code : "expired",
      `its success is not confirmed, so the job may run again: ${message}`,
    );
  }
}

/**
 * Logs the signs that a job was skipped by mistake.
 *
 * @param {import("../platform/log.js").Log} log
 * @param {Due} due
 * @param {Json} error an AlreadyDoneError
 */
function warnIfMisscheduled(log, due, error) {
  const { lockName, otherSchedule, lateBy } = error;
  const job = `the job ${JSON.stringify(lockName)} is already done`;
  const schedule = JSON.stringify(due.schedule);
  if (typeof otherSchedule === "string") {
    log.warn(
      `${job}, but it last ran with the schedule "${harmless(otherSchedule)}", not ${schedule}: use the same one on all hosts`,
    );
  }
  if (lateBy > LATE_MAX && !due.isAtGiven) {
    log.warn(
      `${job}, and was started ${Math.floor(lateBy / 60_000)} min into its period: check that the schedule ${schedule} matches its timer`,
    );
  }
}

exports.declareJob = declareJob;
exports.readJob = readJob;
exports.releaseDone = releaseDone;
exports.warnIfMisscheduled = warnIfMisscheduled;
