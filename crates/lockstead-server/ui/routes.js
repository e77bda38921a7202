// Routes. They live in the URL's fragment, such as `#/lock?name=jobs/nightly`, so that the node serves one page.

import { queryString } from "./api.js";

/** @typedef {{ view: string, query: URLSearchParams }} Route */

/** @returns {Route} */
export function currentRoute() {
  const [, view, query] = /^#\/([a-z]+)(?:\?(.*))?$/s.exec(location.hash) ?? [];
  return { view: view ?? "locks", query: new URLSearchParams(query) };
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
 */
export function placeOf({ query }) {
  return { prefix: query.get("q") ?? "", after: query.get("after") ?? "" };
}
