// The holds of a lock, drawn as bars on a time axis that ends now.

import { h, svg } from "./dom.js";
import { legend, styleOf } from "./endings.js";
import { clock, dateTime, day, exactDuration, zoneName } from "./format.js";
import { nameOf } from "./holders.js";
import { escaped } from "./text.js";

/** @import { Holder, Party, PastHold } from "./types.js" */
/** @typedef {{ fence: number, party: Party, start: number, end: number, why: string }} Bar */

/** Holds that overlap get a lane each. Any more than these share the last lane. */
const LANES_MAX = 8;
const LANE_HEIGHT = 26;
const DAY_MS = 86_400_000;

/**
 * @param {Holder[]} holders
 * @param {PastHold[]} pastHolds
 * @param {number} now
 */
export function timeline(holders, pastHolds, now) {
  const bars = barsOf(holders, pastHolds, now);
  if (bars.length === 0) return null;
  const end = Math.max(now, ...bars.map((bar) => bar.end));
  const start = Math.min(bars[0].start, end - 5000);
  const percent = (/** @type {number} */ ms) =>
    `${((100 * ms) / (end - start)).toFixed(2)}%`;

  /** @type {number[]} */
  const laneEnds = [];
  const rectangles = bars.map((bar) => {
    const free = laneEnds.findIndex((laneEnd) => laneEnd <= bar.start);
    const lane = free >= 0 ? free : Math.min(laneEnds.length, LANES_MAX - 1);
    laneEnds[lane] = Math.max(laneEnds[lane] ?? 0, bar.end);
    const { label, tone } = styleOf(bar.why);
    const place = {
      x: percent(bar.start - start),
      width: percent(Math.max(bar.end - bar.start, (end - start) / 250)),
    };
    const hint = `${escaped(nameOf(bar.party)) || "Unnamed"}: ${dateTime(bar.start)}, ${exactDuration(bar.end - bar.start)}, ${label}`;
    return svg(
      "rect",
      {
        ...place,
        y: 4 + lane * LANE_HEIGHT,
        height: LANE_HEIGHT - 4,
        rx: 3,
        class: tone,
        "data-key": bar.fence,
      },
      svg("title", {}, hint),
    );
  });

  const height = laneEnds.length * LANE_HEIGHT + 6;
  const ticks = ["start", "middle", "end"].map((anchor, index) => {
    const time = start + ((end - start) * index) / 2;
    const x = `${index * 50}%`;
    const label = end - start > DAY_MS ? day(time) : clock(time);
    return [
      svg("line", { x1: x, x2: x, y1: 0, y2: height + 4 }),
      svg(
        "text",
        { x, y: height + 18, "text-anchor": anchor },
        anchor === "end" ? "now" : label,
      ),
    ];
  });
  return h(
    "figure",
    { class: "card timeline" },
    svg(
      "svg",
      {
        height: height + 22,
        role: "img",
        "aria-label": "Timeline of the holds in the tables",
      },
      ticks,
      svg("line", { x1: 0, x2: "100%", y1: height, y2: height }),
      rectangles,
    ),
    legend(
      bars.map(({ why }) => why),
      `Times are in ${zoneName(end)}.`,
    ),
  );
}

/**
 * @param {Holder[]} holders
 * @param {PastHold[]} pastHolds
 * @param {number} now
 * @returns {Bar[]} The earliest first.
 */
function barsOf(holders, pastHolds, now) {
  const bar = (
    /** @type {Holder | PastHold} */ party,
    /** @type {number} */ end,
    /** @type {string} */ why,
  ) => {
    const start = Date.parse(party.acquired_at);
    return { fence: party.fence, party, start, end: Math.max(start, end), why };
  };
  const ended = new Set(pastHolds.map(({ fence }) => fence));
  return [
    ...pastHolds.map((hold) =>
      bar(hold, Date.parse(hold.ended_at), hold.result ?? hold.why),
    ),
    ...holders
      .filter(({ fence }) => !ended.has(fence))
      .map((holder) =>
        bar(
          holder,
          now,
          holder.cooldown?.why ?? (holder.done ? "done" : "held"),
        ),
      ),
  ].sort((a, b) => a.start - b.start || a.fence - b.fence);
}
