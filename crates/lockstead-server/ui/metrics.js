// The node's metrics, and the rates and latencies between one reading and the next.

/** @typedef {{ name: string, labels: Record<string, string>, value: number }} Series */
/** @typedef {{ time: number, holds: number, isLeader: boolean, hasLeader: boolean, buckets: Map<number, number> }} Reading */
/** @typedef {{ time: number, grantsPerSecond: number | null, p50Ms: number | null, p99Ms: number | null }} Sample */

const WINDOW_MS = 300_000;
/** Readings that are further apart leave a gap in the charts. */
const GAP_MS = 5000;
/** The routes that never wait for a lock. */
const QUICK_ROUTES = ["/v1/locks/renew", "/v1/locks/release", "/v1/locks/get"];

/** @type {Reading | undefined} */
let last;
/** @type {Sample[]} */
let samples = [];

/**
 * @param {string} text OpenMetrics.
 * @returns {Series[]}
 */
export function parseMetrics(text) {
  return [...text.matchAll(/^(\w+)(?:\{(.*)\})? (\S+)$/gm)].map(
    ([, name, labels = "", value]) => ({
      name,
      labels: Object.fromEntries(
        [...labels.matchAll(/(\w+)="([^"]*)"/g)].map(([, key, text]) => [
          key,
          text,
        ]),
      ),
      value: Number(value),
    }),
  );
}

/**
 * @param {Series[]} metrics
 * @param {string} name
 */
export function gauge(metrics, name) {
  return metrics.find((series) => series.name === name)?.value ?? NaN;
}

/**
 * Adds a reading. The latency is that of commits on the leader, and that of quick requests on other nodes.
 * @param {Series[]} metrics
 * @param {number} time
 * @param {number | null} leader
 */
export function record(metrics, time, leader) {
  const isLeader = gauge(metrics, "lockstead_leading") === 1;
  const reading = {
    time,
    isLeader,
    hasLeader: leader !== null,
    holds: gauge(metrics, "lockstead_holds_total"),
    buckets: latencyBuckets(metrics, isLeader),
  };
  samples = samples.filter((sample) => sample.time > time - WINDOW_MS);
  if (last && last.isLeader !== isLeader) {
    // One line must not mix the two kinds of latency.
    samples = samples.map((sample) => ({
      ...sample,
      p50Ms: null,
      p99Ms: null,
    }));
  }
  samples.push(between(last, reading));
  last = reading;
  return { samples, isLeader };
}

/**
 * @param {Reading | undefined} before
 * @param {Reading} after
 * @returns {Sample}
 */
function between(before, after) {
  const { time } = after;
  // The time goes back when the page corrects its estimate of the node's clock.
  if (!before || time <= before.time || time - before.time > GAP_MS)
    return { time, grantsPerSecond: null, p50Ms: null, p99Ms: null };
  const rate = ((after.holds - before.holds) * 1000) / (time - before.time);
  const counts = [...after.buckets].map(([bound, count]) => ({
    bound,
    count: count - (before.buckets.get(bound) ?? 0),
  }));
  // Counters start again when the node restarts.
  const isComparable =
    before.isLeader === after.isLeader &&
    counts.every(({ count }) => count >= 0);
  // A node that is cut off learns of no grants, although the others may go on.
  const knowsGrants = before.hasLeader && after.hasLeader && rate >= 0;
  return {
    time,
    grantsPerSecond: knowsGrants ? rate : null,
    p50Ms: isComparable ? quantileMs(counts, 0.5) : null,
    p99Ms: isComparable ? quantileMs(counts, 0.99) : null,
  };
}

/**
 * The cumulative count for each upper bound in seconds, the lowest bound first.
 * @param {Series[]} metrics
 * @param {boolean} isLeader
 */
function latencyBuckets(metrics, isLeader) {
  /** @type {Map<number, number>} */
  const buckets = new Map();
  for (const { name, labels, value } of metrics) {
    const counts = isLeader
      ? name === "lockstead_commit_seconds_bucket"
      : name === "lockstead_http_request_seconds_bucket" &&
        QUICK_ROUTES.includes(labels.route);
    if (!counts) continue;
    const bound = labels.le === "+Inf" ? Infinity : Number(labels.le);
    buckets.set(bound, (buckets.get(bound) ?? 0) + value);
  }
  return buckets;
}

/**
 * Interpolates within a bucket, as Prometheus's `histogram_quantile` does.
 * @param {{ bound: number, count: number }[]} buckets
 * @param {number} quantile
 */
function quantileMs(buckets, quantile) {
  const rank = quantile * (buckets.at(-1)?.count ?? 0);
  if (rank === 0) return null;
  const index = buckets.findIndex(({ count }) => count >= rank);
  const [low, high] = [
    buckets[index - 1] ?? { bound: 0, count: 0 },
    buckets[index],
  ];
  if (high.bound === Infinity) return 1000 * low.bound;
  return (
    1000 *
    (low.bound +
      ((high.bound - low.bound) * (rank - low.count)) /
        (high.count - low.count))
  );
}
