// The recent runs of a job, as a strip of bars and as a table.

import { h, svg } from "./dom.js";
import { dateTime, exactDuration } from "./format.js";
import { ending, legend, styleOf } from "./endings.js";
import { labels, outcome, who } from "./holders.js";
import { escaped, text } from "./text.js";
import { detail, none, table } from "./widgets.js";

/** @import { Job, PastHold, Run } from "./types.js" */
/** @typedef {Run & { result: string, hold?: PastHold }} ShownRun It has a hold if it is in the node's history. */

/** The strip has room for at least this many bars, so that a few runs don't become wide blocks. */
const SLOTS_MIN = 30;
const HEIGHT = 64;
/** The shortest run still shows its colour. */
const HEIGHT_MIN = 8;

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
    if (run && run.result !== "declared")
      runs.set(run.fence, { ...run, result: run.result ?? "no_result" });
  }
  if (job.running) {
    const start = job.last_start;
    const duration_ms = Math.max(0, now - Date.parse(start.started_at));
    runs.set(start.fence, { ...start, duration_ms, result: "running" });
  }
  for (const hold of holds) {
    if (hold.period === null) continue;
    runs.set(hold.fence, {
      fence: hold.fence,
      period: hold.period,
      started_at: hold.acquired_at,
      duration_ms: hold.held_ms,
      host: hold.metadata.host ?? null,
      result: hold.result ?? "no_result",
      hold,
    });
  }
  return [...runs.values()].sort((a, b) => b.fence - a.fence);
}

/**
 * One bar for each run, the latest on the right. Its height is the duration, and its colour the result.
 * @param {ShownRun[]} runs
 */
export function runStrip(runs) {
  const longestMs = Math.max(1, ...runs.map((run) => run.duration_ms ?? 0));
  const slot = 100 / Math.max(SLOTS_MIN, runs.length);
  const bars = runs.map((run, index) => {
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
      x: `${((runs.length - 1 - index) * slot).toFixed(2)}%`,
      width: `${(slot * 0.8).toFixed(2)}%`,
      y: HEIGHT - height,
      height,
      rx: 2,
    };
    return svg(
      "rect",
      { ...shape, class: tone, "data-key": run.fence },
      svg("title", {}, hint.filter(Boolean).join(", ")),
    );
  });
  return h(
    "figure",
    { class: "card timeline" },
    svg(
      "svg",
      { height: HEIGHT, role: "img", "aria-label": "The runs in the table" },
      svg("line", { x1: 0, x2: "100%", y1: HEIGHT, y2: HEIGHT }),
      bars,
    ),
    legend(
      runs.map(resultOf),
      `Oldest to latest. The tallest bar is ${exactDuration(longestMs)}.`,
    ),
  );
}

/** @param {ShownRun[]} runs */
export function runTable(runs) {
  const time = (/** @type {string} */ datetime) =>
    h("time", { datetime }, dateTime(Date.parse(datetime)));
  const rows = runs.map((run) => ({
    key: run.fence,
    cells: [
      time(run.started_at),
      run.hold
        ? outcome(run.hold, resultOf(run))
        : [
            ending(resultOf(run)),
            typeof run.exit_code === "number" &&
              detail(`exit code ${run.exit_code}`),
          ],
      run.duration_ms === null ? none() : exactDuration(run.duration_ms),
      run.hold
        ? [who(run.hold), labels(run.hold)]
        : run.host
          ? text(run.host)
          : none(),
      time(run.period),
    ],
  }));
  const columns = ["Started", "Result", "Duration", "Host", "Period"];
  return table("Runs", columns, rows);
}

/**
 * The API's `done` is a success here, as in the list of jobs.
 * @param {ShownRun} run
 */
function resultOf({ result }) {
  return result === "done" ? "succeeded" : result;
}
