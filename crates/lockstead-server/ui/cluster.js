// The cluster as this node sees it: members, charts and certificates. It needs no leader.

import { get, getMetrics, nodeTime } from "./api.js";
import { cached } from "./cache.js";
import { chart } from "./chart.js";
import { h } from "./dom.js";
import {
  counted,
  dateTime,
  exactDuration,
  number,
  relative,
  rounded,
  zoneName,
} from "./format.js";
import { nodeLink } from "./members.js";
import { gauge, parseMetrics, record } from "./metrics.js";
import { getCluster } from "./reads.js";
import { text } from "./text.js";
import { tiles } from "./tiles.js";
import { unhealthyMembers } from "./trouble.js";
import {
  badge,
  detail,
  grantNotices,
  none,
  section,
  table,
} from "./widgets.js";

/** @import { Sample, Series } from "./metrics.js" */
/** @import { Cluster, Member, Upgrade, View } from "./types.js" */
/** @typedef {{ samples: Sample[], isLeader: boolean }} Trend */

/** Nodes warn of a certificate from the same time on. */
const EXPIRY_WARNING_MS = 20 * 86_400_000;
/** For the level a node asks every member, and it seldom changes. */
const LEVEL_KEEP_MS = 15_000;
/** @type {Record<string, string | undefined>} */
const CERTIFICATES = { node: "This node", ca: "CA", public: "public.pem" };

/** @returns {View<{ cluster: Cluster, upgrade: Upgrade, metrics: Series[], trend: Trend }>} */
export function clusterView() {
  /** @type {(signal: AbortSignal) => Promise<Upgrade>} */
  const loadUpgrade = cached(
    (signal) => get("v1/admin/upgrade", {}, signal),
    LEVEL_KEEP_MS,
  );
  return {
    title: "Cluster",
    async load(signal) {
      const cluster = await getCluster(signal);
      const upgrade = await loadUpgrade(signal);
      const metrics = parseMetrics(await getMetrics(signal));
      const trend = record(metrics, nodeTime(), cluster.leader);
      return { cluster, upgrade, metrics, trend };
    },
    render: ({ cluster, upgrade, metrics, trend }, { now }) => [
      grantNotices(cluster),
      summary(cluster, upgrade),
      section("Members", members(cluster), lagNote(cluster)),
      section("Activity", charts(trend)),
      section("Certificates", certificates(metrics, now)),
    ],
  };
}

/**
 * @param {Cluster} cluster
 * @param {Upgrade} upgrade
 */
function summary(cluster, upgrade) {
  const voters = cluster.members.filter(
    ({ role }) => role !== "learner",
  ).length;
  const level =
    upgrade.level < upgrade.level_max
      ? `this node supports ${upgrade.level_max}`
      : "the newest";
  return tiles([
    {
      label: "Leader",
      value: cluster.leader === null ? "None" : `Node ${cluster.leader}`,
      remark: `term ${number(cluster.term)}`,
      tone: cluster.leader === null ? "bad" : "",
    },
    {
      label: "Failures tolerated",
      value: number(cluster.failures_tolerated),
      remark: `of ${counted(voters, "voter")}`,
      tone: voters > 2 && cluster.failures_tolerated === 0 ? "warn" : "",
    },
    { label: "Level", value: String(upgrade.level), remark: level },
    {
      label: "Disk",
      value: `${rounded(cluster.disk_bytes / 2 ** 20)} MiB`,
      remark: `on node ${cluster.node_id}`,
    },
  ]);
}

/** @param {Cluster} cluster */
function members(cluster) {
  const micros = (/** @type {number | null | undefined} */ us) =>
    typeof us === "number" ? exactDuration(us / 1000) : unknown();
  const unhealthy = unhealthyMembers(cluster);
  const unhealthyFirst = new Set([
    ...unhealthy.map(({ member }) => member),
    ...cluster.members,
  ]);
  const rows = [...unhealthyFirst].map((member) => {
    const trouble = unhealthy.find((each) => each.member === member);
    const vitals = cluster.vitals.find(({ id }) => id === member.id);
    const isThisNode = member.id === cluster.node_id;
    // The node goes on reporting the last clock that it has read of a member that is down.
    const skewMs = member.reachable ? (vitals?.clock_skew_ms ?? null) : null;
    return {
      key: member.id,
      tone: trouble && "bad",
      cells: [
        [
          h("strong", {}, `Node ${member.id}`),
          isThisNode && h("span", { class: "muted" }, " (this node)"),
          detail(nodeLink(member.api)),
        ],
        role(member, trouble),
        member.lag === null
          ? unknown()
          : `${number(member.lag)} ${member.lag === 1 ? "entry" : "entries"}`,
        isThisNode ? none() : micros(vitals?.round_trip_us),
        micros(vitals?.sync_us),
        skewMs === null ? unknown() : exactDuration(skewMs),
        text(member.version),
      ],
    };
  });
  return table(
    "Members",
    [
      "Member",
      "Role",
      "Lag",
      "Round trip",
      "Log sync",
      "Clock skew",
      "Version",
    ],
    rows,
  );
}

function unknown() {
  return h("span", { class: "muted" }, "Unknown");
}

/**
 * @param {Member} member
 * @param {{ state: string, cause: string }} [trouble]
 */
function role({ role }, trouble) {
  const name = role[0].toUpperCase() + role.slice(1);
  if (trouble)
    return [badge(trouble.state, "bad"), detail(`${name}: ${trouble.cause}`)];
  return badge(name, role === "leader" ? "info" : "");
}

/** @param {Cluster} cluster */
function lagNote({ members, leader, node_id }) {
  const address = members.find(({ id }) => id === leader)?.api;
  return detail(
    `Round trips are measured from node ${node_id}. `,
    leader !== node_id && [
      "Only the leader knows the lag. ",
      address && nodeLink(address, "Open the leader's page"),
    ],
  );
}

/** @param {Trend} trend */
function charts({ samples, isLeader }) {
  const times = samples.map(({ time }) => time);
  const grants = chart({
    title: "Grants per second",
    about: "In the whole cluster.",
    unit: "/s",
    times,
    lines: [
      {
        label: "latest",
        tone: "info",
        values: samples.map(({ grantsPerSecond }) => grantsPerSecond),
      },
    ],
  });
  const latency = chart({
    title: isLeader ? "Commit latency" : "Request latency",
    about: isLeader
      ? "From proposing a batch until it is applied."
      : "Renew, release and get at this node.",
    unit: "ms",
    times,
    lines: [
      { label: "p50", tone: "info", values: samples.map(({ p50Ms }) => p50Ms) },
      { label: "p99", tone: "warn", values: samples.map(({ p99Ms }) => p99Ms) },
    ],
  });
  return [
    h("div", { class: "charts" }, grants, latency),
    detail(
      `Sampled once a second while this view is open. Times are in ${zoneName(times[0])}.`,
    ),
  ];
}

/**
 * @param {Series[]} metrics
 * @param {number} now
 */
function certificates(metrics, now) {
  const rows = metrics
    .filter(
      ({ name }) => name === "lockstead_certificate_expiry_timestamp_seconds",
    )
    .sort((a, b) => a.labels.of.localeCompare(b.labels.of))
    .map(({ labels, value }) => {
      const expiry = value * 1000;
      const valid =
        expiry - now < EXPIRY_WARNING_MS
          ? badge("Expires soon", "warn")
          : badge("Valid", "good");
      const cells = [
        CERTIFICATES[labels.of] ?? labels.of,
        expiry <= now ? badge("Expired", "bad") : valid,
        [relative(expiry, now), detail(dateTime(expiry))],
      ];
      return { key: labels.of, cells };
    });
  if (rows.length === 0)
    return h(
      "p",
      { class: "muted" },
      "This node runs without TLS. Anyone who can reach it can take and break every lock.",
    );
  return [
    gauge(metrics, "lockstead_certificates_refused") === 1 &&
      h(
        "p",
        { class: "notice warn" },
        "This node refused the new files in its --tls-dir, and uses the old ones. Its log says why.",
      ),
    table("Certificates", ["Certificate", "State", "Expires"], rows),
  ];
}
