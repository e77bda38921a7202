// Small parts that several views use.

import { h } from "./dom.js";
import { dateTime, duration, relative } from "./format.js";
import { href } from "./routes.js";

/** @import { Child, Cluster } from "./types.js" */

/** Characters that can't be seen, or that change the direction of the text around them. */
const INVISIBLE = /([\p{Cc}\p{Bidi_Control}\u200b\u2028\u2029\ufeff])/gu;

/**
 * A user's text. It can't reorder its neighbours, and invisible characters are shown as escapes.
 * @param {string} value
 */
export function text(value) {
  const parts = value.split(INVISIBLE);
  return h(
    "bdi",
    {},
    parts.map((part, index) =>
      index % 2 ? h("span", { class: "escape" }, escaped(part)) : part,
    ),
  );
}

/**
 * A user's text for a place that takes no elements.
 * @param {string} value
 */
export function escaped(value) {
  return value.replace(INVISIBLE, (character) =>
    character === "\n"
      ? "\\n"
      : `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}

/** @param {string} name */
export function lockLink(name) {
  return h("a", { class: "name", href: href("lock", { name }) }, text(name));
}

/**
 * @param {string} label
 * @param {string} [tone] `good`, `warn`, `bad` or `info`.
 */
export function badge(label, tone = "") {
  return h("span", { class: `badge ${tone}` }, label);
}

/**
 * A second line in a cell.
 * @param {Child[]} children
 */
export function detail(...children) {
  return h("div", { class: "muted small" }, children);
}

/** The content of a cell that has no value. */
export function none() {
  return h("span", { class: "muted none" }, "–");
}

/**
 * @param {string} time RFC 3339.
 * @param {number} now
 */
export function when(time, now) {
  const ms = Date.parse(time);
  return h("time", { datetime: time, title: dateTime(ms) }, relative(ms, now));
}

/**
 * A table. On a phone each row becomes a block, and each cell shows the name of its column.
 * @param {string} name For screen readers. In lower case it is the class that sets the columns' widths.
 * @param {string[]} columns
 * @param {{ key: string | number, cells: Child[] }[]} rows
 */
export function table(name, columns, rows) {
  const row = (/** @type {Child[]} */ cells) =>
    cells.map((cell, index) =>
      h("td", { "data-label": columns[index] }, h("div", {}, cell)),
    );
  return h(
    "div",
    { class: "card", "data-key": name },
    h(
      "table",
      { class: name.toLowerCase(), "aria-label": name },
      h(
        "thead",
        {},
        h(
          "tr",
          {},
          columns.map((column) => h("th", { scope: "col" }, column)),
        ),
      ),
      h(
        "tbody",
        {},
        rows.map(({ key, cells }) => h("tr", { "data-key": key }, row(cells))),
      ),
    ),
  );
}

/**
 * @param {string} title
 * @param {Child[]} children
 */
export function section(title, ...children) {
  return h("section", { "data-key": title }, h("h2", {}, title), children);
}

/**
 * A row of figures.
 * @param {[string, Child, Child?][]} figures Each has a label, a value, and perhaps a remark.
 */
export function tiles(figures) {
  return h(
    "dl",
    { class: "tiles" },
    figures.map(([label, value, remark]) =>
      h(
        "div",
        { class: "card" },
        h("dt", {}, label),
        h("dd", {}, value, remark && detail(remark)),
      ),
    ),
  );
}

/**
 * The place of a table that has no rows.
 * @param {Child} message
 * @param {string} [commands] Shell commands that make a row.
 */
export function empty(message, commands) {
  return h(
    "div",
    { class: "card empty" },
    h("p", {}, message),
    commands && h("pre", {}, commands),
  );
}

/** @param {Cluster} cluster */
export function holdOffNotice({ hold_off_ms }) {
  const message = `No locks are granted for another ${duration(hold_off_ms)}: the cluster was restored, and old holders may still be running.`;
  return (
    hold_off_ms > 0 &&
    h("p", { class: "notice warn", "data-key": "hold-off" }, message)
  );
}
