// Small parts that several views use.

import { h } from "./dom.js";
import { dateTime, duration, relative } from "./format.js";
import { href } from "./routes.js";
import { text } from "./text.js";

/** @import { Child, Cluster } from "./types.js" */

/**
 * @param {string} name
 * @param {string} [label] Only the holders with this label are shown there.
 */
export function lockLink(name, label = "") {
  const url = href("lock", { name, label });
  return h("a", { class: "name", href: url }, text(name));
}

/** @param {string} name */
export function jobLink(name) {
  return h("a", { class: "name", href: href("job", { name }) }, text(name));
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
 * @param {string} name For screen readers. Its first word, in lower case, is the class that sets the columns' widths.
 * @param {string[]} columns
 * @param {{ key: string | number, cells: Child[], tone?: string }[]} rows A tone marks a row as trouble.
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
      { class: name.split(" ")[0].toLowerCase(), "aria-label": name },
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
        rows.map(({ key, cells, tone }) =>
          h("tr", { "data-key": key, "data-tone": tone || false }, row(cells)),
        ),
      ),
    ),
  );
}

/**
 * @param {string} title
 * @param {Child[]} children
 */
export function section(title, ...children) {
  // The heading takes the focus when the control that had it is gone.
  const heading = h("h2", { tabindex: -1 }, title);
  return h("section", { "data-key": title }, heading, children);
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

/**
 * @param {string} tone
 * @param {string} title A sentence.
 * @param {Child} message
 * @param {Child} [actions]
 */
export function notice(tone, title, message, actions) {
  return h(
    "div",
    { class: `notice ${tone}`, "data-key": "notice" },
    h("p", {}, h("strong", {}, title), " ", message),
    actions,
  );
}

/**
 * Says why a cluster that has a leader grants no locks or unsafe ones, if that is so.
 * @param {Cluster} cluster
 */
export function grantNotices({ hold_off_ms, founders, other_clusters }) {
  return [
    other_clusters !== undefined &&
      notice(
        "bad",
        "There are separate clusters, which can grant the same lock.",
        `In this node's --join, another cluster answers at ${Object.keys(other_clusters).join(", ")}. Run lockstead status.`,
      ),
    hold_off_ms > 0 &&
      notice(
        "warn",
        `No locks are granted for another ${duration(hold_off_ms)}.`,
        "The cluster was restored, and old holders may still be running.",
      ),
    founders > 0 &&
      notice(
        "warn",
        "No locks are granted yet.",
        `The cluster is being created, and too few of its ${founders} nodes vote.`,
      ),
  ];
}
