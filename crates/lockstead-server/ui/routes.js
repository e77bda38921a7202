// Routes. They live in the URL's fragment, such as `#/lock?name=jobs/nightly`, so that the node serves one page.

import { queryString } from "./api.js";
import { matches } from "./text.js";

/** @import { Place } from "./types.js" */
/** @typedef {{ view: string, query: URLSearchParams }} Route */

/** @returns {Route} */
export function currentRoute() {
  const [, view, query] = /^#\/([a-z]+)(?:\?(.*))?$/s.exec(location.hash) ?? [];
  return { view: view ?? "overview", query: new URLSearchParams(query) };
}

/**
 * @param {string} view
 * @param {Record<string, string | number>} [query]
 */
export function href(view, query = {}) {
  return `#/${view}${queryString(query)}`;
}

/**
 * The place in a list that a route names.
 * @param {Route} route
 * @param {string[]} states The filters that the list has. Any other is ignored.
 * @returns {Place}
 */
export function placeOf({ view, query }, states) {
  return {
    q: query.get("q") ?? "",
    prefix: query.get("prefix") ?? "",
    state: states.find((state) => state === query.get("state")) ?? "",
    label: (view === "locks" && query.get("label")) || "",
    after: query.get("after") ?? "",
  };
}

/**
 * Whether a name fits the search and the prefix of a place.
 * @param {Place} place
 * @param {string} name
 */
export function isAt({ q, prefix }, name) {
  return name.startsWith(prefix) && matches(name, q);
}
