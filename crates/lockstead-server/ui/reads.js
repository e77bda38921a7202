// The reads of one lock, of jobs and of the cluster, which several views need.

import { ApiError, get, hasCode } from "./api.js";
import { noteMembers } from "./members.js";
import { noteNoQuorum, read } from "./quorum.js";

/** @import { Cluster, Job, JobTrouble, LockDetails } from "./types.js" */

/**
 * A lock, which has no holders if it is free.
 * @param {string} name
 * @param {AbortSignal} [signal]
 * @returns {Promise<LockDetails>}
 */
export async function getLock(name, signal) {
  try {
    return { chain: [], ...(await read("v1/locks/get", { name }, signal)) };
  } catch (error) {
    if (!hasCode(error, "not_held")) throw error;
    return {
      name,
      holders: [],
      holder_count: 0,
      permits_taken: 0,
      waiters: [],
      chain: [],
      ...(error instanceof ApiError && error.notes),
    };
  }
}

/**
 * @param {string} name
 * @param {AbortSignal} [signal]
 * @returns {Promise<Job | null>} Null if the name is not a job's.
 */
export async function getJob(name, signal) {
  try {
    return await read("v1/jobs/get", { name }, signal);
  } catch (error) {
    if (hasCode(error, "unknown_job")) return null;
    throw error;
  }
}

/**
 * One page of the jobs in a filter, and the number of jobs in each filter. The node scans all jobs for this.
 * @param {string} filter A `JobFilter`.
 * @param {Record<string, string | number>} query
 * @param {AbortSignal} [signal]
 * @returns {Promise<{ jobs: Job[], next: string | null, counts: JobTrouble["counts"] }>}
 */
export async function filterJobs(filter, query, signal) {
  // The API's `state` has one value for each job, so it hides the failure of a job that is running or overdue.
  const wanted = ["failed", "lock_paused"].includes(filter)
    ? { [filter]: "true" }
    : { state: filter };
  const page = await read("v1/jobs", { ...query, ...wanted }, signal);
  const { jobs, next, counts, totals } = page;
  if (!totals) throw new Error("it doesn't say which jobs have failed");
  const all = Object.values(counts).reduce((sum, count) => sum + count);
  return { jobs, next, counts: { ...counts, ...totals, all } };
}

/**
 * @param {AbortSignal} [signal]
 * @returns {Promise<Cluster>}
 */
export async function getCluster(signal) {
  const cluster = await get("v1/admin/cluster", {}, signal);
  noteMembers(cluster);
  if (cluster.leader === null) noteNoQuorum();
  return cluster;
}
