// The holds of a lock as bars, and its waits as lines below them, in a row for each client. The axis spans just these.

import { h, svg } from "./dom.js";
import { legend, styleOf } from "./endings.js";
import { clock, dateTime, day, exactDuration } from "./format.js";
import { isStandby, nameOf, programOf } from "./holders.js";
import { escaped, text } from "./text.js";

/** @import { Holder, LockDetails, Party, PastHold, Waiter } from "./types.js" */
/** @typedef {{ party: Party, start: number, end: number }} Span */
/** @typedef {Span & { fence: number, why: string }} Bar */
/** @typedef {{ start: number, end: number }} Axis */

/** With more clients than this, the earliest ones share a row. */
const ROWS_MAX = 8;
/** Spans that overlap get a lane each. Any more than these share the last lane. */
const HOLD_LANES = { countMax: 8, height: 18 };
const WAIT_LANES = { countMax: 12, height: 8 };
/** The shortest span is drawn with this share of the axis. */
const SHARE_MIN = 1 / 250;
/** A shorter axis shows milliseconds. */
const SHORT_MS = 5000;
const DAY_MS = 86_400_000;
const WAIT = { label: "Waiting", style: "wait warn" };
const STANDBY = { label: "Standby", style: "wait" };

/**
 * @param {LockDetails} lock
 * @param {PastHold[]} history The latest first.
 * @param {{ now: number, ageMs: number }} moment
 */
export function timeline({ holders, waiters }, history, { now, ageMs }) {
  // A hold that was broken after its end has several entries. The earliest says when and how the hold ended.
  const pastHolds = [
    ...new Map(history.map((hold) => [hold.fence, hold])).values(),
  ];
  const bars = barsOf(holders, pastHolds, now);
  const allWaits = waitsOf(waiters, pastHolds, now, ageMs);
  // A standby may wait for weeks, which would leave no room for the rest.
  const spans = [...bars, ...allWaits.filter(({ party }) => !isStandby(party))];
  if (spans.length === 0) return null;
  const end = Math.max(...spans.map((span) => span.end));
  const start = Math.min(end - 1, ...spans.map((span) => span.start));
  const axis = { start, end };
  const waits = allWaits.filter((wait) => wait.end > start && wait.start < end);

  const rowOf = rowNamer([...bars, ...waits]);
  const rows = [...new Set([...bars, ...waits].map(rowOf))].map((name) => {
    const isOwn = (/** @type {Span} */ span) => rowOf(span) === name;
    return h(
      "div",
      { class: "track small", "data-key": name },
      text(name),
      track(axis, bars.filter(isOwn), waits.filter(isOwn)),
    );
  });
  return h(
    "figure",
    { class: "card timeline" },
    rows,
    h("div", { class: "track muted small" }, ticks(axis, now)),
    legend(
      bars.map(({ why }) => why),
      `${exactDuration(end - start)} from ${dateTime(start)}`,
      [...new Set(waits.map(kindOf))].map(({ label, style }) =>
        h("span", { class: style }, label),
      ),
    ),
  );
}

/**
 * Makes a function that gives the label of a span's row.
 * @param {Span[]} spans
 * @returns {(span: Span) => string}
 */
function rowNamer(spans) {
  const latestFirst = [...spans].sort((a, b) => b.end - a.end);
  const clients = [...new Set(latestFirst.map(clientOf))];
  if (clients.length <= ROWS_MAX) return clientOf;
  const named = clients.slice(0, ROWS_MAX - 1);
  const others = `${clients.length - named.length} others`;
  return (span) => (named.includes(clientOf(span)) ? clientOf(span) : others);
}

/**
 * The pid is left out, so that the runs of a script share a row.
 * @param {Span} span
 */
function clientOf({ party }) {
  return (
    [nameOf(party), programOf(party)].filter(Boolean).join(" · ") || "Unnamed"
  );
}

/**
 * @param {Axis} axis
 * @param {Bar[]} bars
 * @param {Span[]} waits
 */
function track(axis, bars, waits) {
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
    const y = 6 + holdLanes.height + waitLanes.tops[index];
    return svg(
      "line",
      { x1: percent(x), x2: percent(x + width), y1: y, y2: y, class: style },
      hint(wait, label),
    );
  });

  const height = holdLanes.height + waitLanes.height + 4;
  // The tables have the same holds and waits as text.
  return svg("svg", { height, "aria-hidden": "true" }, rectangles, lines);
}

/**
 * @param {Axis} axis
 * @param {number} now
 */
function ticks({ start, end }, now) {
  const label = (/** @type {number} */ time) => {
    if (time === end && end >= now) return "now";
    if (end - start > DAY_MS) return day(time);
    if (end - start >= SHORT_MS) return clock(time);
    return `${clock(time)}.${String(Math.floor(time) % 1000).padStart(3, "0")}`;
  };
  const times = [start, (start + end) / 2, end];
  return h(
    "div",
    { class: "ticks" },
    times.map((time) => h("span", {}, label(time))),
  );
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
  const length = axis.end - axis.start;
  const from = Math.max(0, (span.start - axis.start) / length);
  const to = Math.min(1, (span.end - axis.start) / length);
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
function hint(span, label) {
  const { party, start, end } = span;
  const { pid } = party.metadata;
  const name = escaped(clientOf(span) + (pid ? ` · pid ${pid}` : ""));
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
