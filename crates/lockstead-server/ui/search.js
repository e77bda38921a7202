// The search field of the lists. Its text is the `q` of the route.

import { byId } from "./dom.js";
import { currentRoute, href } from "./routes.js";

/** @import { Route } from "./routes.js" */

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
