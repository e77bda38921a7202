// The search field of the lists. Its text is the `q` of the route.

import { byId, h } from "./dom.js";
import { currentRoute, href } from "./routes.js";
import { unescaped } from "./text.js";
import { lockLink } from "./widgets.js";

/** @import { Route } from "./routes.js" */
/** @import { Place } from "./types.js" */

const TYPING_PAUSE_MS = 200;
/**
 * The list that is searched from each view that has the field.
 * @type {Record<string, { list: string, label: string } | undefined>}
 */
const SEARCHES = {
  overview: { list: "locks", label: "Search locks" },
  locks: { list: "locks", label: "Search locks" },
  jobs: { list: "jobs", label: "Search jobs" },
  activity: { list: "activity", label: "Search holds" },
};

const box = byId("search-box", HTMLElement);
const input = byId("search", HTMLInputElement);

let typing = 0;
let listView = "locks";

/** @param {() => void} onSearch Called when a search has changed the route. */
export function startSearch(onSearch) {
  input.addEventListener("input", () => {
    clearTimeout(typing);
    typing = window.setTimeout(() => {
      const { query } = currentRoute();
      const url = href(listView, {
        q: input.value,
        prefix: query.get("prefix") ?? "",
        state: query.get("state") ?? "",
        label: query.get("label") ?? "",
      });
      // A search is one step in the browser's history, not one for each letter.
      if (query.has("q") && !query.has("after"))
        history.replaceState(null, "", url);
      else history.pushState(null, "", url);
      onSearch();
    }, TYPING_PAUSE_MS);
  });
  document.addEventListener("keydown", (event) => {
    if (event.key !== "/" || event.ctrlKey || event.metaKey) return;
    if (
      event.target instanceof HTMLInputElement ||
      document.querySelector("dialog[open]")
    )
      return;
    event.preventDefault();
    if (box.hidden) {
      history.pushState(null, "", href("locks"));
      onSearch();
    }
    input.focus();
    input.select();
  });
}

/**
 * @param {string} view
 * @param {Route} route
 */
export function showSearch(view, route) {
  clearTimeout(typing);
  const search = SEARCHES[view];
  box.hidden = !search;
  if (!search) return;
  listView = search.list;
  input.placeholder = `${search.label} by any part of the name`;
  input.setAttribute("aria-label", search.label);
  const q = route.query.get("q") ?? "";
  if (input.value !== q) input.value = q;
}

/**
 * Offers a search for the characters that escapes stand for. That can't be the default: `C:\temp` is a name too.
 * @param {Place} place
 */
export function escapeHint(place) {
  const q = unescaped(place.q);
  if (q === place.q) return null;
  const url = href(currentRoute().view, { ...place, q, after: "" });
  return [
    " The search takes escapes as plain text. ",
    h("a", { href: url }, "Search for the invisible characters instead"),
  ];
}

/**
 * The end of a sentence, with a link to the lock that has the search's text as its name. A text with escapes fits two
 * locks that look alike, so the words tell them apart.
 * @param {string} q
 * @param {(name: string) => boolean} mayOpen
 */
export function lockOffer(q, mayOpen) {
  const meant = unescaped(q);
  if (!mayOpen(q) || !mayOpen(meant)) return null;
  if (meant === q) return [", or open the lock named ", lockLink(q)];
  return [
    ", or open one of two locks that look alike: ",
    [lockLink(meant), " has invisible characters, and "],
    [lockLink(q), " has the escapes as plain text"],
  ];
}
