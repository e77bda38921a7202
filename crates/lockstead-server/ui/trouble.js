// What is wrong in the cluster: overdue and failed jobs, locks with waiters, and unhealthy nodes. The navigation and
// the views share these loads, so that the node gets each request once.

import { readableRanges, readsAll } from "./access.js";
import { nodeTime } from "./api.js";
import { cached } from "./cache.js";
import { stateOf } from "./job-state.js";
import { read, readWithLeader } from "./quorum.js";
import { getCluster, getJob, getLock } from "./reads.js";

/** @import { Cluster, Contended, Identity, Job, JobTrouble, Queue, Waiting } from "./types.js" */

const CLUSTER_KEEP_MS = 2000;
const WAITING_KEEP_MS = 2000;
/** To count the jobs by state, a node goes through all of them. */
const JOBS_KEEP_MS = 5000;
/** Each contended lock costs a request. */
const CONTENDED_KEEP_MS = 4000;
const WAITED_FOR_MAX = 1000;
/** The most overdue jobs, and the most failed ones, that are loaded with the counts. */
const JOBS_MAX = 10;

/** Only for a key that reads everything. */
export const loadCluster = cached(() => getCluster(), CLUSTER_KEEP_MS);

/**
 * Only for a key that reads everything, and only with a quorum.
 * @type {() => Promise<Waiting>}
 */
export const loadWaiting = cached(async () => {
  const query = { limit: WAITED_FOR_MAX };
  const waiting = await readWithLeader("v1/locks/waiting", query);
  return { ...waiting, time: nodeTime() };
}, WAITING_KEEP_MS);

/** The jobs that the key may read, counted by state, with the first that are overdue or have failed. */
export const loadJobTrouble = cached(jobTrouble, JOBS_KEEP_MS);

/**
 * The result of a load that a view can do without, or null if it failed. The view must then say that it doesn't know.
 * @template T
 * @param {Promise<T>} load
 */
export function orUnknown(load) {
  return load.catch(() => null);
}

/**
 * The waiters and the cluster, each null if it is not known. A key that doesn't read everything gets neither.
 * @param {Identity} identity
 */
export async function loadTotals(identity) {
  if (!readsAll(identity)) return null;
  const [waiting, cluster] = await Promise.all([
    orUnknown(loadWaiting()),
    orUnknown(loadCluster()),
  ]);
  return { waiting, cluster };
}

/**
 * Makes a function that adds the holders to some queues. It remembers those of its last call.
 * @returns {(queues: Queue[], signal: AbortSignal) => Promise<Contended[]>}
 */
export function contendedLoader() {
  const loader = (/** @type {string} */ name) =>
    cached(
      async (/** @type {AbortSignal} */ signal) => ({
        lock: await getLock(name, signal),
        time: nodeTime(),
      }),
      CONTENDED_KEEP_MS,
    );
  /** @type {Map<string, ReturnType<typeof loader>>} */
  let loaders = new Map();
  return (queues, signal) => {
    const known = loaders;
    loaders = new Map();
    return Promise.all(
      queues.map(async (queue) => {
        const load = known.get(queue.name) ?? loader(queue.name);
        loaders.set(queue.name, load);
        return { queue, ...(await load(signal)) };
      }),
    );
  };
}

/**
 * The members that are not healthy or don't answer this node, each with the cause.
 * @param {Cluster} cluster
 */
export function unhealthyMembers({ members, unhealthy, node_id }) {
  return members.flatMap((member) => {
    const finding = unhealthy?.find(({ id }) => id === member.id);
    const isSilent = !finding || finding.reason === "silent";
    if (member.reachable === false && isSilent) {
      const cause = `does not answer node ${node_id}`;
      return [{ member, state: "Unreachable", cause }];
    }
    return finding
      ? [{ member, state: "Not healthy", cause: finding.message }]
      : [];
  });
}

/**
 * @param {Identity} identity
 * @returns {Promise<JobTrouble>}
 */
async function jobTrouble(identity) {
  const counts = { overdue: 0, failed: 0, running: 0, paused: 0, ok: 0 };
  /** @type {Job[]} */
  const jobs = [];
  for (const { name, isPrefix } of readableRanges(identity, "")) {
    if (!isPrefix) {
      const job = await getJob(name);
      if (job) counts[stateOf(job)] += 1;
      if (job) jobs.push(job);
      continue;
    }
    const list = (/** @type {string} */ state) =>
      read("v1/jobs", { prefix: name, state, limit: JOBS_MAX });
    const page = await list("overdue");
    jobs.push(...page.jobs);
    if (page.counts.failed > 0) jobs.push(...(await list("failed")).jobs);
    for (const state of /** @type {(keyof typeof counts)[]} */ (
      Object.keys(counts)
    ))
      counts[state] += page.counts[state];
  }
  // A job whose state changed between the two requests is in both responses.
  const unique = [...new Map(jobs.map((job) => [job.name, job])).values()];
  const first = (/** @type {string} */ state) =>
    unique.filter((job) => stateOf(job) === state).slice(0, JOBS_MAX);
  return { counts, overdue: first("overdue"), failed: first("failed") };
}
