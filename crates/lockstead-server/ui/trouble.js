// What is wrong in the cluster: jobs with a problem, locks with waiters, and unhealthy nodes. The navigation and
// the views share these loads, so that the node gets each request once.

import { readsAll } from "./access.js";
import { nodeTime } from "./api.js";
import { cached } from "./cache.js";
import { readWithLeader } from "./quorum.js";
import { filterJobs, getCluster, getLock } from "./reads.js";

/** @import { Cluster, Contended, Identity, JobProblem, JobTrouble, Queue, Totals, Waiting } from "./types.js" */

const CLUSTER_KEEP_MS = 2000;
const WAITING_KEEP_MS = 2000;
/** To count the jobs by state, a node goes through all of them. */
const JOBS_KEEP_MS = 5000;
/** Each contended lock costs a request. */
const CONTENDED_KEEP_MS = 4000;
const WAITED_FOR_MAX = 1000;
/** The most jobs with each problem that are loaded with the counts. */
const JOBS_MAX = 10;

/** Only for a key that reads everything. */
export const loadCluster = cached(() => getCluster(), CLUSTER_KEEP_MS);

/**
 * The queues that the key may read. Only with a quorum.
 * @type {() => Promise<Waiting>}
 */
export const loadWaiting = cached(async () => {
  const query = { limit: WAITED_FOR_MAX };
  const waiting = await readWithLeader("v1/locks/waiting", query);
  return { ...waiting, time: nodeTime() };
}, WAITING_KEEP_MS);

/** The jobs that the key may read, counted by filter, with the first few that have each problem. */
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
 * @param {Identity} identity
 * @returns {Promise<Totals>}
 */
export async function loadTotals(identity) {
  const [waiting, cluster] = await Promise.all([
    orUnknown(loadWaiting()),
    readsAll(identity) ? orUnknown(loadCluster()) : undefined,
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

/** @returns {Promise<JobTrouble>} */
async function jobTrouble() {
  const query = { limit: JOBS_MAX };
  const { counts, jobs: overdue } = await filterJobs("overdue", query);
  const firstOf = async (/** @type {JobProblem} */ kind) =>
    counts[kind] > 0 ? (await filterJobs(kind, query)).jobs : [];
  const [failed, lock_paused] = await Promise.all([
    firstOf("failed"),
    firstOf("lock_paused"),
  ]);
  return { counts, first: { overdue, failed, lock_paused } };
}
