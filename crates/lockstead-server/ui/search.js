// The search field of the lists. Its text is the `q` of the route.

import { byId } from "./dom.js";
import { currentRoute, href, placeOf } from "./routes.js";

/** @import { Route } from "./routes.js" */

const TYPING_PAUSE_MS = 120;

const box = byId("search-box", HTMLElement);
const input = byId("search", HTMLInputElement);

let typing = 0;
let listView = "locks";

/** @param {() => void} onSearch Called when a search has changed the route. */
export function startSearch(onSearch) {
  input.addEventListener("input", () => {
    clearTimeout(typing);
    typing = window.setTimeout(() => {
      const { prefix, after } = placeOf(currentRoute());
      const url = href(listView, { q: input.value });
      // A search is one step in the browser's history, not one for each letter.
      if (prefix !== "" && after === "") history.replaceState(null, "", url);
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
  box.hidden = view !== "locks" && view !== "jobs";
  listView = view;
  const { prefix } = placeOf(route);
  if (input.value !== prefix) input.value = prefix;
}
