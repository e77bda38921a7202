// The parts around a list in the order of names: the links between its pages, and the words for an empty page.

import { exampleName, readsAll } from "./access.js";
import { h } from "./dom.js";
import { href } from "./routes.js";
import { empty, text } from "./widgets.js";

/** @import { Identity } from "./types.js" */
/** @typedef {{ prefix: string, after: string }} Place */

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
export function pageLinks(view, { prefix, after }, next) {
  if (after === "" && next === null) return null;
  const page = (/** @type {string} */ after) =>
    href(view, { q: prefix, after });
  const previous = pagesBefore.get(page(after));
  const link = (
    /** @type {string} */ label,
    /** @type {string} */ href,
    onclick = () => {},
  ) => h("a", { class: "button", "data-key": label, href, onclick }, label);
  return h(
    "nav",
    { class: "buttons", "aria-label": "Pages" },
    after !== "" && link("First", page("")),
    previous && link("Previous", previous),
    next !== null &&
      link("Next", page(next), () => pagesBefore.set(page(next), page(after))),
  );
}

/**
 * @param {Identity} identity
 * @param {Place} place
 * @param {string} things Such as "held locks".
 * @param {string} execArguments What follows the name in a `lockstead exec` that makes one.
 */
export function emptyPage(identity, { prefix, after }, things, execArguments) {
  if (after !== "") return empty(`There are no more ${things}.`);
  if (prefix !== "")
    return empty([`No ${things} begin with “`, text(prefix), "”."]);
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
