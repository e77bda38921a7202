// The locks and the prefixes with the most time waited, time held, refusals and expiries.

import { nodeTime } from "./api.js";
import { cached } from "./cache.js";
import { h, svg } from "./dom.js";
import {
  counted,
  dateTime,
  exactDuration,
  number,
  zonedClock,
} from "./format.js";
import { prefixNote, scopeNote } from "./paging.js";
import { readWithLeader } from "./quorum.js";
import { href, placeOf } from "./routes.js";
import { escaped, text } from "./text.js";
import { unknownTile } from "./tiles.js";
import { orUnknown } from "./trouble.js";
import { detail, empty, lockLink, none, section, table } from "./widgets.js";

/** @import { Route } from "./routes.js" */
/** @import { Tile } from "./tiles.js" */
/** @import { Child, Identity, Top, TopRow, View } from "./types.js" */
/** @typedef {(typeof FIGURES)[number]} Figure */

const FIGURES = /** @type {const} */ ([
  {
    id: "waited",
    label: "Time waited",
    field: "waited_ms",
    show: exactDuration,
  },
  { id: "held", label: "Time held", field: "held_ms", show: exactDuration },
  { id: "refusals", label: "Refusals", field: "refusals", show: number },
  { id: "expiries", label: "Expiries", field: "expiries", show: number },
]);
/** Refusals and expiries, which can be trouble that forms no queue. */
const SETBACKS = FIGURES.slice(2);
const SETBACK_NAMES_MAX = 3;
const WINDOWS = [
  { id: "5m", label: "5 min", ms: 300_000 },
  { id: "15m", label: "15 min", ms: 900_000 },
  { id: "1h", label: "Hour", ms: 3_600_000 },
];
/** For each request, the leader adds up all its figures. */
const KEEP_MS = 10_000;
const ROWS_MAX = 10;
/** A lock that was waited for less than this is hot only if it was refused. */
const HOT_WAIT_MS = 1000;

/** The figures for the overview, or null if they are not known. */
export const loadRecent = cached(
  () => orUnknown(getTop({ window_ms: WINDOWS[0].ms, limit: ROWS_MAX })),
  KEEP_MS,
);

/**
 * @param {Route} route
 * @param {Identity} identity
 * @returns {View<Top>}
 */
export function topView(route, identity) {
  const figure =
    FIGURES.find(({ id }) => id === route.query.get("sort")) ?? FIGURES[0];
  const span =
    WINDOWS.find(({ id }) => id === route.query.get("window")) ?? WINDOWS[1];
  const place = { ...placeOf(route, []), window: span.id, sort: figure.id };
  const url = (/** @type {object} */ change) =>
    href("top", { ...place, ...change });
  const query = { prefix: place.prefix, window_ms: span.ms, limit: ROWS_MAX };
  return {
    title: "Top",
    load: cached((signal) => getTop(query, signal), KEEP_MS),
    render(top) {
      const locks = ranking("Lock", top.locks, figure, lockLink);
      const prefixes = ranking("Prefix", top.prefixes, figure, (prefix) =>
        prefixLink(prefix, place),
      );
      return [
        h(
          "div",
          { class: "choices" },
          choice("Sort by", FIGURES, figure.id, (sort) => url({ sort })),
          choice("Last", WINDOWS, span.id, (window) => url({ window })),
        ),
        coverage(top, span.ms),
        scopeNote(identity),
        prefixNote("top", place),
        section(
          "Locks",
          locks ||
            empty(
              `No lock has any ${figure.label.toLowerCase()} in this time.`,
            ),
        ),
        prefixes && section("Prefixes", prefixes),
        detail(
          "Each time is the sum over all waiters or holders. Standbys don't count. Prefixes may overlap.",
        ),
      ];
    },
  };
}

/**
 * The lock with the most time waited in the last minutes, or else with the most refusals.
 * @param {Top | null} top
 * @returns {Tile}
 */
export function hottestTile(top) {
  const [recent] = WINDOWS;
  const label = `Hottest lock (${recent.label})`;
  if (!top) return unknownTile({ label, href: href("top") });
  const [waited, refused] = [FIGURES[0], FIGURES[2]].map((figure) =>
    sorted(top.locks, figure).at(0),
  );
  const hot = waited && waited.waited_ms >= HOT_WAIT_MS ? waited : refused;
  if (!hot)
    return { label, value: none(), href: href("top", { window: recent.id }) };
  return {
    label,
    value: h(
      "div",
      { class: "name", title: escaped(hot.name) },
      text(hot.name),
    ),
    remark: [
      hot.waited_ms > 0 && `${exactDuration(hot.waited_ms)} waited`,
      hot.refusals > 0 && counted(hot.refusals, "refusal"),
    ]
      .filter(Boolean)
      .join(", "),
    href: href("lock", { name: hot.name }),
  };
}

/**
 * Whether the leader is known to have counted no refusal and no expiry.
 * @param {Top | null} top
 */
export function isQuiet(top) {
  return (
    top !== null &&
    [...top.locks, ...top.prefixes].every(
      (row) => row.refusals + row.expiries === 0,
    )
  );
}

/**
 * The names with the most refusals and expiries. Both can be normal, so they get no colour.
 * @param {Top | null} top
 */
export function setbackSection(top) {
  if (isQuiet(top)) return null;
  const title = `Refusals and expiries (${WINDOWS[0].label})`;
  if (!top)
    return section(
      title,
      detail("These are not known. The leader does not answer."),
    );
  const rows = SETBACKS.flatMap((figure) => setbackRows(top, figure));
  return section(
    title,
    table(
      "Refusals and expiries",
      ["Figure", "Top locks", "Top prefixes"],
      rows,
    ),
    detail(
      "These are normal for standbys that poll, and for locks that are meant to expire. Otherwise, clients may be stuck or losing their locks.",
      top.approximate && " The figures may be too low.",
    ),
  );
}

/**
 * The row of a figure, unless it is zero for all names.
 * @param {Top} top
 * @param {Figure} figure
 */
function setbackRows(top, figure) {
  const { id, label, field } = figure;
  const locks = sorted(top.locks, figure);
  const prefixes = sorted(top.prefixes, figure);
  const all = [...locks, ...prefixes];
  if (all.length === 0) return [];
  // A prefix adds nothing if one name below it has its whole count.
  const sums = prefixes.filter(
    (prefix) =>
      !all.some(
        (row) =>
          row !== prefix &&
          row.name.startsWith(prefix.name) &&
          row[field] === prefix[field],
      ),
  );
  const list = (
    /** @type {TopRow[]} */ rows,
    /** @type {(name: string) => Child} */ link,
  ) =>
    rows.length === 0
      ? none()
      : rows
          .slice(0, SETBACK_NAMES_MAX)
          .map((row) =>
            h("div", {}, `${number(row[field])} × `, link(row.name)),
          );
  const place = { window: WINDOWS[0].id, sort: id };
  const cells = [
    h("a", { href: href("top", place) }, label),
    list(locks, lockLink),
    list(sums, (prefix) => prefixLink(prefix, place)),
  ];
  return [{ key: id, cells }];
}

/**
 * @param {string} prefix
 * @param {Record<string, string>} place
 */
function prefixLink(prefix, place) {
  const url = href("top", { ...place, prefix });
  return h("a", { class: "name", href: url }, text(prefix), "*");
}

/**
 * @param {Record<string, string | number>} query
 * @param {AbortSignal} [signal]
 * @returns {Promise<Top>}
 */
async function getTop(query, signal) {
  const top = await readWithLeader("v1/locks/top", query, signal);
  return { ...top, time: nodeTime() };
}

/**
 * @param {string} name
 * @param {readonly { id: string, label: string }[]} options
 * @param {string} chosen
 * @param {(id: string) => string} url
 */
function choice(name, options, chosen, url) {
  return h(
    "nav",
    { "aria-label": name },
    h("span", { class: "muted" }, name),
    options.map(({ id, label }) =>
      h(
        "a",
        {
          class: "button",
          href: url(id),
          "aria-current": id === chosen && "true",
        },
        label,
      ),
    ),
  );
}

/**
 * Says which time the figures cover, and whether they are exact.
 * @param {Top} top
 * @param {number} windowMs
 */
function coverage({ since, time, approximate }, windowMs) {
  const start = Date.parse(since);
  // The page's estimate of the node's clock may be a few seconds off.
  const isShort = time - start < windowMs - 5000;
  return h(
    "p",
    { class: "muted", "data-key": "coverage" },
    `From ${dateTime(start)}`,
    isShort && ", when the leader began to count,",
    ` until ${zonedClock(time)}. `,
    approximate && [
      h("strong", {}, "Approximate:"),
      " there are too many names to count each, so figures may be too low.",
    ],
  );
}

/**
 * The API sends the highest rows by every figure, so only the first few by one figure have no gaps.
 * @param {TopRow[]} rows
 * @param {Figure} figure
 */
function sorted(rows, { field }) {
  return rows
    .filter((row) => row[field] > 0)
    .sort((a, b) => b[field] - a[field])
    .slice(0, ROWS_MAX);
}

/**
 * @param {string} kind
 * @param {TopRow[]} all
 * @param {Figure} chosen
 * @param {(name: string) => Child} link
 */
function ranking(kind, all, chosen, link) {
  const highest = sorted(all, chosen);
  const cell = (/** @type {TopRow} */ row, /** @type {Figure} */ figure) => {
    const value = row[figure.field];
    if (value === 0) return none();
    if (figure !== chosen) return figure.show(value);
    const width = `${Math.max(1, (100 * value) / highest[0][figure.field]).toFixed(1)}%`;
    return [
      h("strong", {}, figure.show(value)),
      svg(
        "svg",
        { class: "share", "aria-hidden": "true" },
        svg("rect", { width, height: "100%", rx: 2 }),
      ),
    ];
  };
  const rows = highest.map((row) => ({
    key: row.name,
    cells: [
      link(row.name),
      ...FIGURES.map((figure) => cell(row, figure)),
      row.holds > 0 ? number(row.holds) : none(),
    ],
  }));
  const columns = [kind, ...FIGURES.map(({ label }) => label), "Holds"];
  return (
    rows.length > 0 && table(`Top by ${kind.toLowerCase()}`, columns, rows)
  );
}
