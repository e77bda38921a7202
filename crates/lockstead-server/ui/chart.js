// A line chart over time. Positions are percentages, so that it fills any width while its text keeps its size.

import { h, svg } from "./dom.js";
import { clock, rounded } from "./format.js";

/** @typedef {{ label: string, tone: string, values: (number | null)[] }} Line A null leaves a gap. */

const MINUTE_MS = 60_000;

/**
 * @param {object} chart
 * @param {string} chart.title
 * @param {string} chart.about
 * @param {string} chart.unit
 * @param {number[]} chart.times At least one. Each line has a value for each.
 * @param {Line[]} chart.lines
 */
export function chart({ title, about, unit, times, lines }) {
  const end = times[times.length - 1];
  const spanMs =
    Math.max(1, Math.ceil((end - times[0]) / MINUTE_MS)) * MINUTE_MS;
  const known = lines.flatMap(({ values }) =>
    values.filter((value) => value !== null),
  );
  const top = roundUp(Math.max(1, ...known));

  const path = (/** @type {Line} */ { values }) =>
    values
      .map((value, index) => {
        if (value === null) return "";
        const point = `${(100 - (100 * (end - times[index])) / spanMs).toFixed(2)} ${(100 - (100 * value) / top).toFixed(2)}`;
        // A line of no length shows a lone value as a dot.
        return (values[index - 1] ?? null) === null
          ? `M${point}h0`
          : `L${point}`;
      })
      .join("");
  const latest = (/** @type {Line} */ { values }) => {
    const value = values.at(-1) ?? null;
    return value === null ? "–" : `${rounded(value)} ${unit}`;
  };

  return h(
    "figure",
    { class: "card chart" },
    h(
      "figcaption",
      {},
      h("h3", {}, title),
      h(
        "div",
        { class: "legend" },
        lines.map((line) =>
          h("span", { class: line.tone }, `${line.label} ${latest(line)}`),
        ),
      ),
      h("p", { class: "muted small" }, about),
    ),
    svg(
      "svg",
      { role: "img", "aria-label": `${title}, in ${unit}` },
      axes(top, unit, end, spanMs),
      known.length === 0 &&
        svg(
          "text",
          { x: "50%", y: "30%", "text-anchor": "middle" },
          "No samples yet",
        ),
      svg(
        "svg",
        { viewBox: "0 0 100 100", preserveAspectRatio: "none" },
        lines.map((line) => svg("path", { class: line.tone, d: path(line) })),
      ),
    ),
  );
}

/**
 * @param {number} top
 * @param {string} unit
 * @param {number} end
 * @param {number} spanMs
 */
function axes(top, unit, end, spanMs) {
  return ["start", "middle", "end"].map((anchor, index) => {
    const [x, y] = [`${index * 50}%`, `${100 - index * 50}%`];
    return [
      svg("line", { x1: 0, x2: "100%", y1: y, y2: y }),
      svg(
        "text",
        { x: -8, y, dy: 4, "text-anchor": "end" },
        `${rounded((top * index) / 2)} ${unit}`,
      ),
      svg(
        "text",
        { x, y: "100%", dy: 20, "text-anchor": anchor },
        clock(end - spanMs * (1 - index / 2)),
      ),
    ];
  });
}

/**
 * The next round number whose half is round too.
 * @param {number} value
 */
function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return power * ([1, 2, 4, 6].find((step) => step * power >= value) ?? 10);
}
