// Tiles: the row of figures at the top of a view. A tile with a link is a filter, or leads to what it counts.

import { h } from "./dom.js";
import { number } from "./format.js";
import { detail } from "./widgets.js";

/** @import { Child, Moment } from "./types.js" */

/**
 * @typedef {object} Tile
 * @property {string} label
 * @property {Child} [value]
 * @property {Child} [remark]
 * @property {string} [tone] The colour of trouble: `warn` or `bad`.
 * @property {string} [href]
 * @property {boolean} [isChosen] The tile is the filter in force.
 */

/** @param {(Tile | null)[]} figures */
export function tiles(figures) {
  return h(
    "ul",
    { class: "tiles" },
    figures.map((figure) => figure && h("li", {}, tile(figure))),
  );
}

/**
 * A tile with a count. It has its tone only if the count is above zero.
 * @param {Tile} figure
 * @param {number | null} count Null if it is not known.
 * @param {Moment} moment
 * @returns {Tile}
 */
export function countTile(figure, count, { isCurrent }) {
  // Old data can show trouble, but not that there is none.
  if (count === null || (count === 0 && figure.tone && !isCurrent))
    return unknownTile(figure);
  return { ...figure, value: number(count), tone: count ? figure.tone : "" };
}

/**
 * @param {Tile} figure
 * @returns {Tile}
 */
export function unknownTile(figure) {
  const value = h("span", { class: "muted" }, "Unknown");
  return { ...figure, value, remark: null, tone: "" };
}

/** @param {Tile} figure */
function tile({ label, value, remark, tone, href, isChosen }) {
  return h(
    href ? "a" : "div",
    {
      class: `card tile ${tone ? `alarm ${tone}` : ""}`,
      href,
      "aria-current": isChosen === true && "true",
    },
    h("div", { class: "muted" }, label),
    h("div", { class: "figure" }, value),
    remark && detail(remark),
  );
}
