// What is wrong in the cluster: overdue and failed jobs, locks with waiters, and unhealthy nodes. The navigation and
// the views share these loads, so that the node gets each request once.

import { readsAll } from "./access.js";
import { nodeTime } from "./api.js";
import { cached } from "./cache.js";
import { read, readWithLeader } from "./quorum.js";
import { getCluster, getLock } from "./reads.js";

/** @import { Cluster, Contended, Identity, Job, JobTrouble, Queue, Totals, Waiting } from "./types.js" */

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
 * The queues that the key may read. Only with a quorum.
 * @type {() => Promise<Waiting>}
 */
export const loadWaiting = cached(async () => {
  const query = { limit: WAITED_FOR_MAX };
  const waiting = await readWithLeader("v1/locks/waiting", query);
  // A tab can outlast its node's rollback to a release without these fields.
  const locks = waiting.locks.map((/** @type {object} */ queue) => ({
    standbys: 0,
    chain: [],
    ...queue,
  }));
  return {
    standbys: 0,
    possible_deadlocks: 0,
    ...waiting,
    locks,
    time: nodeTime(),
  };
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
  const list = (/** @type {string} */ state) =>
    read("v1/jobs", { state, limit: JOBS_MAX });
  /** @type {{ counts: JobTrouble["counts"], jobs: Job[] }} */
  const { counts, jobs } = await list("overdue");
  /** @type {Job[]} */
  const failed = counts.failed > 0 ? (await list("failed")).jobs : [];
  // A job whose state changed between the two requests is in both responses.
  const overdue = jobs.filter(
    (job) => !failed.some(({ name }) => name === job.name),
  );
  return { counts, overdue, failed };
}
