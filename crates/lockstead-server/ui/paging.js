// The parts around a list: the links between its pages, the limits of a search, and the words for an empty page.

import { exampleName, readsAll } from "./access.js";
import { reload } from "./cache.js";
import { h } from "./dom.js";
import { duration, zonedClock } from "./format.js";
import { keepMs } from "./listing.js";
import { href } from "./routes.js";
import { escapeHint } from "./search.js";
import { text } from "./text.js";
import { empty, notice } from "./widgets.js";

/** @import { Child, Identity, Listing, Place } from "./types.js" */

/**
 * The API only pages forwards. This has the link to the page before each page that was reached by "Next".
 * @type {Map<string, string>}
 */
const pagesBefore = new Map();

/**
 * @param {string} view
 * @param {Place} place
 * @param {string | null} next
 */
export function pageLinks(view, place, next) {
  if (place.after === "" && next === null) return null;
  const previous = pagesBefore.get(href(view, place));
  return h(
    "nav",
    { class: "buttons", "aria-label": "Pages" },
    place.after !== "" && button("First", href(view, { ...place, after: "" })),
    previous && button("Previous", previous),
    next !== null && onward("Next", view, place, next),
  );
}

/**
 * Says that a search stopped before the end, if it did, and offers to go on.
 * @param {string} view
 * @param {Place} place
 * @param {Listing<unknown>} listing
 */
export function cutNotice(view, place, { isCut, next }) {
  if (!isCut || next === null) return null;
  const isByName = view !== "activity";
  const byPrefix = href(view, { ...place, q: "", prefix: place.q, after: "" });
  return notice(
    "warn",
    "The search is not complete.",
    isByName
      ? ["It stopped at ", quoted(next), ", to spare the node."]
      : "It stopped before the oldest holds, to spare the node.",
    h(
      "div",
      { class: "buttons" },
      onward("Search further", view, place, next),
      place.q !== "" &&
        button(["Only names that begin with ", quoted(place.q)], byPrefix),
    ),
  );
}

/**
 * Says how old the results of a long search are.
 * @param {Listing<unknown>} listing
 */
export function ageNote(listing) {
  if (listing.steps === 0) return null;
  return h(
    "p",
    { class: "muted", "data-key": "age" },
    `These results are from ${zonedClock(listing.time)}. A search this long is repeated every ${duration(keepMs(listing))}. `,
    h("button", { type: "button", onclick: reload }, "Search again"),
  );
}

/**
 * @param {Identity} identity
 * @param {Place} place
 * @param {{ isCut: boolean }} listing
 * @param {string} things Such as "held locks".
 * @param {string} [execArguments] What follows the name in a `lockstead exec` that makes one.
 */
export function emptyPage(identity, place, { isCut }, things, execArguments) {
  if (isCut) return empty("Nothing was found so far.");
  if (place.after !== "") return empty(`There are no more ${things}.`);
  if (place.label !== "") return empty(`No ${things} match.`);
  if (place.q !== "")
    return empty([
      [`No ${things} have `, quoted(place.q), " in their name."],
      escapeHint(place),
    ]);
  if (place.prefix !== "")
    return empty([`No ${things} begin with `, quoted(place.prefix), "."]);
  if (!execArguments) return empty(`There are no ${things}.`);
  const commands = [
    // Behind a proxy's path prefix, the page doesn't know an address for clients.
    location.pathname === "/ui" &&
      `export LOCKSTEAD_ENDPOINTS=${location.origin}`,
    identity.key !== null && "export LOCKSTEAD_CA=ca.pem LOCKSTEAD_KEY=lsk_…",
    `lockstead exec ${exampleName(identity)} ${execArguments}`,
  ];
  return empty(
    `There are no ${things}. Try this, and watch it appear:`,
    commands.filter(Boolean).join("\n"),
  );
}

/**
 * Says that a list is not complete, if the key doesn't see everything.
 * @param {Identity} identity
 */
export function scopeNote(identity) {
  if (readsAll(identity)) return null;
  const scopes = identity.allow.map((scope) =>
    h("code", { class: "label" }, text(scope)),
  );
  return h(
    "p",
    { class: "muted labels", "data-key": "scopes" },
    "You see only what your key allows:",
    scopes,
  );
}

/**
 * Says that a list is narrowed to a prefix, if it is.
 * @param {string} view
 * @param {Place} place
 */
export function prefixNote(view, place) {
  if (place.prefix === "") return null;
  const all = href(view, { ...place, prefix: "", after: "" });
  return h(
    "p",
    { class: "muted", "data-key": "prefix" },
    ["Only names that begin with ", quoted(place.prefix), " are shown. "],
    h("a", { href: all }, "Show all"),
  );
}

/** @param {string} value */
export function quoted(value) {
  return ["“", text(value), "”"];
}

/**
 * @param {string} label
 * @param {string} view
 * @param {Place} place
 * @param {string} after
 */
function onward(label, view, place, after) {
  const url = href(view, { ...place, after });
  return button(label, url, () => pagesBefore.set(url, href(view, place)));
}

/**
 * @param {Child} label
 * @param {string} href
 * @param {() => void} [onclick]
 */
function button(label, href, onclick) {
  const key = typeof label === "string" && label;
  return h("a", { class: "button", "data-key": key, href, onclick }, label);
}
