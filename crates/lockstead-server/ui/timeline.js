// The holds of a lock as bars, and its waits as lines below them, on a time axis that ends now.

import { h, svg } from "./dom.js";
import { legend, styleOf } from "./endings.js";
import { clock, dateTime, day, exactDuration, zoneName } from "./format.js";
import { isStandby, nameOf } from "./holders.js";
import { escaped } from "./text.js";

/** @import { Holder, LockDetails, Party, PastHold, Waiter } from "./types.js" */
/** @typedef {{ party: Party, start: number, end: number }} Span */
/** @typedef {Span & { fence: number, why: string }} Bar */
/** @typedef {{ start: number, end: number }} Axis */

/** Spans that overlap get a lane each. Any more than these share the last lane. */
const HOLD_LANES = { countMax: 8, height: 26 };
const WAIT_LANES = { countMax: 12, height: 8 };
/** The shortest span is drawn with this share of the axis. */
const SHARE_MIN = 1 / 250;
const DAY_MS = 86_400_000;
const WAIT = { label: "Waiting", style: "wait warn" };
const STANDBY = { label: "Standby", style: "wait" };

/**
 * @param {LockDetails} lock
 * @param {PastHold[]} pastHolds
 * @param {{ now: number, ageMs: number }} moment
 */
export function timeline({ holders, waiters }, pastHolds, { now, ageMs }) {
  const bars = barsOf(holders, pastHolds, now);
  const allWaits = waitsOf(waiters, pastHolds, now, ageMs);
  // A standby may wait for weeks, which would leave no room for the rest.
  const spans = [...bars, ...allWaits.filter(({ party }) => !isStandby(party))];
  if (spans.length === 0) return null;
  const end = Math.max(now, ...spans.map((span) => span.end));
  const axis = {
    start: Math.min(end - 5000, ...spans.map((span) => span.start)),
    end,
  };
  const waits = allWaits.filter((wait) => wait.end > axis.start);

  const holdLanes = lanesOf(bars, HOLD_LANES);
  const waitLanes = lanesOf(waits, WAIT_LANES);
  const rectangles = bars.map((bar, index) => {
    const { label, tone } = styleOf(bar.why);
    const { x, width } = placeOn(axis, bar);
    const shape = {
      x: percent(x),
      width: percent(width),
      y: 4 + holdLanes.tops[index],
      height: HOLD_LANES.height - 4,
    };
    return svg(
      "rect",
      { ...shape, rx: 3, class: tone, "data-key": bar.fence },
      hint(bar, label),
    );
  });
  const lines = waits.map((wait, index) => {
    const { label, style } = kindOf(wait);
    const { x, width } = placeOn(axis, wait);
    const y = 8 + holdLanes.height + waitLanes.tops[index];
    return svg(
      "line",
      { x1: percent(x), x2: percent(x + width), y1: y, y2: y, class: style },
      hint(wait, label),
    );
  });

  const height = holdLanes.height + waitLanes.height + 6;
  return h(
    "figure",
    { class: "card timeline" },
    svg(
      "svg",
      {
        height: height + 22,
        role: "img",
        "aria-label": "Timeline of the holds and waits in the tables",
      },
      ticks(axis, height),
      svg("line", { x1: 0, x2: "100%", y1: height, y2: height }),
      rectangles,
      lines,
    ),
    legend(
      bars.map(({ why }) => why),
      `Times are in ${zoneName(end)}.`,
      [...new Set(waits.map(kindOf))].map(({ label, style }) =>
        h("span", { class: style }, label),
      ),
    ),
  );
}

/**
 * @param {Axis} axis
 * @param {number} height
 */
function ticks({ start, end }, height) {
  return ["start", "middle", "end"].map((anchor, index) => {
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
}

/**
 * Puts each span into the first lane that is free.
 * @param {Span[]} spans The earliest first.
 * @param {{ countMax: number, height: number }} lanes
 */
function lanesOf(spans, { countMax, height }) {
  /** @type {number[]} */
  const ends = [];
  const tops = spans.map(({ start, end }) => {
    const free = ends.findIndex((laneEnd) => laneEnd <= start);
    const lane = free >= 0 ? free : Math.min(ends.length, countMax - 1);
    ends[lane] = Math.max(ends[lane] ?? 0, end);
    return lane * height;
  });
  return { tops, height: ends.length * height };
}

/**
 * The left edge and the width of a span, as shares of the axis.
 * @param {Axis} axis
 * @param {Span} span
 */
function placeOn(axis, span) {
  const [from, to] = [span.start, span.end].map((time) =>
    Math.max(0, (time - axis.start) / (axis.end - axis.start)),
  );
  return { x: from, width: Math.max(to - from, SHARE_MIN) };
}

/** @param {number} share */
function percent(share) {
  return `${(100 * share).toFixed(2)}%`;
}

/**
 * @param {Span} span
 * @param {string} label
 */
function hint({ party, start, end }, label) {
  const name = escaped(nameOf(party)) || "Unnamed";
  return svg(
    "title",
    {},
    `${name}: ${dateTime(start)}, ${exactDuration(end - start)}, ${label}`,
  );
}

/** @param {Span} wait */
function kindOf({ party }) {
  return isStandby(party) ? STANDBY : WAIT;
}

/**
 * @param {Waiter[]} waiters
 * @param {PastHold[]} pastHolds
 * @param {number} now
 * @param {number} ageMs
 * @returns {Span[]} The earliest first.
 */
function waitsOf(waiters, pastHolds, now, ageMs) {
  const past = pastHolds
    .filter(({ waited_ms }) => waited_ms > 0)
    .map((party) => {
      const end = Date.parse(party.acquired_at);
      return { party, start: end - party.waited_ms, end };
    });
  const present = waiters.map((party) => ({
    party,
    start: now - ageMs - party.waiting_ms,
    end: now,
  }));
  return [...past, ...present].sort((a, b) => a.start - b.start);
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
