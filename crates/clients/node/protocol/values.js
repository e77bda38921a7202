// The plain values that the parts of the client pass to each other.

"use strict";

/**
 * The checked options of an acquire.
 *
 * @typedef {object} Terms
 * @property {number | undefined} ttl
 * @property {number} wait
 * @property {number} keep
 * @property {number | undefined} delay
 * @property {boolean | undefined} unlessDone
 * @property {string | undefined} owner
 * @property {object | undefined} labels
 * @property {AbortSignal | undefined} signal
 * @property {boolean} shared
 * @property {number | undefined} limit
 * @property {number | undefined} permits
 * @property {string[]} also
 * @property {string[]} [anyOf] a pool, in place of a name
 * @property {Due | undefined} due
 */

/**
 * What picks the period of a scheduled job.
 *
 * @typedef {object} Due
 * @property {string} schedule
 * @property {string} zone
 * @property {string} [zoneRule] see `Zone`
 * @property {string} at
 * @property {boolean} isAtGiven
 */

/**
 * The checked options of a watch.
 *
 * @typedef {object} WatchTerms
 * @property {boolean} renewals
 * @property {boolean} outages
 * @property {string} after empty if there is nothing to resume
 * @property {AbortSignal | undefined} signal
 */

/**
 * @param {unknown} value
 * @returns {value is Record<string, unknown>}
 */
function isRecord(value) {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

exports.isRecord = isRecord;
