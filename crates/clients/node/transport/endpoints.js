// The syntax of the list of endpoints.

"use strict";

/** @typedef {import("../platform/log.js").Log} Log */

const DEFAULT = "http://127.0.0.1:7401";

/**
 * Returns at least one URL. They are all http or all https.
 *
 * @param {unknown} endpoints a string, a URL or an array of them
 * @param {Log} log
 * @returns {URL[]}
 */
function parseEndpoints(endpoints, log) {
  endpoints ??= process.env.LOCKSTEAD_ENDPOINTS ?? DEFAULT;
  const parts = [endpoints].flat();
  if (!parts.every((part) => typeof part === "string" || part instanceof URL)) {
    throw new TypeError(
      "endpoints must be a string, a URL or an array of them",
    );
  }
  const all = parts.join(",");
  if (/\beyJ[\w.-]{32}/.test(all)) {
    throw new TypeError(
      "endpoints or LOCKSTEAD_ENDPOINTS has a JWT in place of an address: give it as the key",
    );
  }
  const items = all.split(/[\s,]+/).filter(Boolean);
  // A password with a comma in it is split, so no item is safe to show.
  const mayShow = !/[@?#]/.test(all);
  const urls = items.map((item, index) =>
    parse(item, mayShow ? `"${item}"` : `endpoint ${index + 1}`),
  );
  if (urls.length === 0) {
    throw new TypeError(
      `endpoints or LOCKSTEAD_ENDPOINTS is empty: give an address like ${DEFAULT}`,
    );
  }
  if (urls.some((url) => url.protocol !== urls[0].protocol)) {
    throw new TypeError("the endpoints must be all https or all http");
  }
  for (const { origin, username, password, search, hash } of urls) {
    if (!(username || password || search || hash)) continue;
    log.mistake(
      `the user, password, query or fragment of the endpoint ${origin} is ignored`,
    );
  }
  return urls;
}

/**
 * @param {string} item
 * @param {string} shown how an error names it
 */
function parse(item, shown) {
  const text = item.includes("://") ? item : `http://${item}`;
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url && /^https?:$/.test(url.protocol)) return url;
  throw new TypeError(
    `${shown} is not an address like http://10.0.0.1:7401 (file:// is only for \`lockstead exec\` and Rust)`,
  );
}

exports.parseEndpoints = parseEndpoints;
