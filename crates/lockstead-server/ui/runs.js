// The recent runs of a job and the periods that it has missed, as a strip of bars and as a table.

import { h, svg } from "./dom.js";
import { counted, dateTime, exactDuration } from "./format.js";
import { ending, legend, resultOf, styleOf } from "./endings.js";
import { labels, outcome, who } from "./holders.js";
import { escaped, text } from "./text.js";
import { detail, none, table } from "./widgets.js";

/** @import { Gap, Job, PastHold, Run } from "./types.js" */
/** @typedef {Run & { hold?: PastHold }} ShownRun It has a hold if it is in the node's history. */
/** @typedef {ShownRun | Gap} Entry */

/** The strip has room for at least this many bars, so that a few runs don't become wide blocks. */
const SLOTS_MIN = 30;
const HEIGHT = 64;
/** The shortest run still shows its colour. */
const HEIGHT_MIN = 8;
/** The node counts this many periods of a gap. */
const COUNTED_MAX = 25;

/**
 * The runs in the history, and those in the job's record, which outlasts the history.
 * @param {Job} job
 * @param {PastHold[]} holds
 * @param {number} now
 * @returns {ShownRun[]} The latest first.
 */
export function runsOf(job, holds, now) {
  /** @type {Map<number, ShownRun>} */
  const runs = new Map();
  for (const run of [job.last_start, job.last_success, job.last_failure]) {
    if (run && run.result !== "declared") runs.set(run.fence, run);
  }
  if (job.running) {
    const start = job.last_start;
    const duration_ms = Math.max(0, now - Date.parse(start.started_at));
    runs.set(start.fence, { ...start, duration_ms, result: "running" });
  }
  for (const hold of holds) {
    // This is a hold without a schedule, or a later break of a run that has an entry already.
    if (hold.period === null) continue;
    runs.set(hold.fence, {
      fence: hold.fence,
      period: hold.period,
      started_at: hold.acquired_at,
      duration_ms: hold.held_ms,
      host: hold.metadata.host ?? null,
      result: hold.result ?? undefined,
      hold,
    });
  }
  return [...runs.values()].sort((a, b) => b.fence - a.fence);
}

/**
 * Puts each gap between the runs of the periods around it. Both lists, and the result, have the latest first.
 * @param {ShownRun[]} runs
 * @param {Gap[]} gaps
 * @returns {Entry[]}
 */
export function withGaps(runs, gaps) {
  const rest = [...gaps];
  /** @type {Entry[]} */
  const entries = [];
  for (const run of runs) {
    const later = rest.filter(
      ({ first }) => Date.parse(first) > Date.parse(run.period),
    );
    entries.push(...rest.splice(0, later.length), run);
  }
  return [...entries, ...rest];
}

/**
 * One bar for each run, the latest on the right. Its height is the duration, and its colour the result. A gap is a
 * dashed line.
 * @param {Entry[]} entries
 */
export function runStrip(entries) {
  const runs = entries.filter((entry) => "fence" in entry);
  const longestMs = Math.max(1, ...runs.map((run) => run.duration_ms ?? 0));
  const slot = 100 / Math.max(SLOTS_MIN, entries.length);
  const width = slot * 0.8;
  const marks = entries.map((entry, index) => {
    const left = (entries.length - 1 - index) * slot;
    return "fence" in entry
      ? runBar(entry, left, width, longestMs)
      : gapLine(entry, left + width / 2);
  });
  const { label, tone } = styleOf("missed");
  return h(
    "figure",
    { class: "card timeline" },
    svg(
      "svg",
      { height: HEIGHT, role: "img", "aria-label": "The runs in the table" },
      svg("line", { x1: 0, x2: "100%", y1: HEIGHT, y2: HEIGHT }),
      marks,
    ),
    legend(
      runs.map(resultOf),
      `Oldest to latest. The tallest bar is ${exactDuration(longestMs)}.`,
      runs.length < entries.length
        ? [h("span", { class: `wait ${tone}` }, label)]
        : [],
    ),
  );
}

/** @param {Entry[]} entries */
export function runTable(entries) {
  const rows = entries.map((entry) =>
    "fence" in entry ? runRow(entry) : gapRow(entry),
  );
  const columns = ["Started", "Result", "Duration", "Host", "Period"];
  return table("Runs", columns, rows);
}

/**
 * @param {ShownRun} run
 * @param {number} left In percent, like `width`.
 * @param {number} width
 * @param {number} longestMs
 */
function runBar(run, left, width, longestMs) {
  const share = (run.duration_ms ?? 0) / longestMs;
  const height = Math.max(HEIGHT_MIN, Math.round(HEIGHT * share));
  const { label, tone } = styleOf(resultOf(run));
  const hint = [
    label,
    dateTime(Date.parse(run.started_at)),
    run.duration_ms !== null && exactDuration(run.duration_ms),
    run.host && escaped(run.host),
  ];
  const shape = {
    x: `${left.toFixed(2)}%`,
    width: `${width.toFixed(2)}%`,
    y: HEIGHT - height,
    height,
    rx: 2,
  };
  return svg(
    "rect",
    { ...shape, class: tone, "data-key": run.fence },
    svg("title", {}, hint.filter(Boolean).join(", ")),
  );
}

/**
 * @param {Gap} gap
 * @param {number} middle In percent.
 */
function gapLine(gap, middle) {
  const { label, tone } = styleOf("missed");
  const x = `${middle.toFixed(2)}%`;
  const shape = { x1: x, x2: x, y1: HEIGHT, y2: 0, "stroke-dasharray": "6 4" };
  const hint = [label, periods(gap), `from ${dateTime(Date.parse(gap.first))}`];
  return svg(
    "line",
    { ...shape, class: `wait ${tone}`, "data-key": gap.first },
    svg("title", {}, hint.join(", ")),
  );
}

/** @param {ShownRun} run */
function runRow(run) {
  const { hold, host, exit_code, duration_ms } = run;
  const result = hold
    ? outcome(hold, resultOf(run))
    : [
        ending(resultOf(run)),
        typeof exit_code === "number" && detail(`exit code ${exit_code}`),
      ];
  const runner = hold ? [who(hold), labels(hold)] : host && text(host);
  return {
    key: run.fence,
    cells: [
      time(run.started_at),
      result,
      duration_ms === null ? none() : exactDuration(duration_ms),
      runner || none(),
      time(run.period),
    ],
  };
}

/** @param {Gap} gap */
function gapRow(gap) {
  const { first, last } = gap;
  return {
    key: first,
    tone: styleOf("missed").tone,
    cells: [
      h("span", { class: "muted" }, "No run"),
      [ending("missed"), detail(periods(gap))],
      none(),
      none(),
      [time(first), last !== first && detail("to ", time(last))],
    ],
  };
}

/** @param {Gap} gap */
function periods({ count }) {
  return count === null
    ? `over ${COUNTED_MAX} periods`
    : counted(count, "period");
}

/** @param {string} datetime */
function time(datetime) {
  return h("time", { datetime }, dateTime(Date.parse(datetime)));
}
