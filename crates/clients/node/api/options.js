// Checks of what the caller passes in. They run before anything is sent.

"use strict";

const { util } = require("../platform/builtins.js");
const {
  checkKeep,
  finite,
  fromSetting,
  milliseconds,
  outOfRange,
  requireExclusive,
  wrongType,
} = require("../protocol/checks.js");
const { isRecord } = require("../protocol/values.js");
const { hostZone } = require("../jobs/zone.js");

/**
 * @typedef {import("../platform/log.js").Log} Log
 * @typedef {import("../protocol/values.js").Due} Due
 * @typedef {import("../protocol/values.js").Terms} Terms
 * @typedef {import("../protocol/values.js").WatchTerms} WatchTerms
 */

const ACQUIRE_OPTIONS = [
  "ttl",
  "wait",
  "delay",
  "unlessDone",
  "owner",
  "labels",
  "signal",
  "shared",
  "limit",
  "permits",
  "also",
];
const LOCK_OPTIONS = [...ACQUIRE_OPTIONS, "schedule", "zone", "at"];
const WORK_OPTIONS = [...LOCK_OPTIONS, "keep"];
const DECLARE_OPTIONS = ["zone", "overdueAfter", "signal"];
const WATCH_OPTIONS = ["renewals", "outages", "after", "signal"];

/**
 * Returns the options that are `known`, and warns of all others.
 *
 * @param {unknown} options
 * @param {string[]} known
 * @param {Log} log
 * @returns {Record<string, unknown>}
 */
function knownOptions(options, known, log) {
  options ??= {};
  if (!isRecord(options)) throw wrongType("options", "an object", options);
  for (const [name, value] of Object.entries(options)) {
    if (known.includes(name) || value === undefined) continue;
    const all = known.join(", ");
    log.mistake(`the option "${name}" is ignored: this call takes ${all}`);
  }
  return Object.fromEntries(known.map((name) => [name, options[name]]));
}

/**
 * @param {Record<string, unknown>} options
 * @returns {Terms}
 */
function checkTerms(options) {
  const { owner, delay, unlessDone } = options;
  const keep = notNegative("keep", checkKeep(options.keep)) ?? 0;
  const terms = {
    ttl: checkTtl(options.ttl),
    wait: checkTimeLimit("wait", options.wait) ?? 0,
    keep,
    delay: notNegative("delay", finite("delay", delay)),
    unlessDone: checkFlag("unlessDone", unlessDone) ?? (keep > 0 || undefined),
    owner: owner == null ? undefined : checkString("owner", owner),
    labels: checkLabels(options.labels),
    signal: checkSignal(options.signal),
    ...checkShare(options),
    also: checkNames("also", options.also ?? []),
  };
  if (keep > 0) requireExclusive("keep", terms);
  if (terms.unlessDone) requireExclusive("unlessDone", terms);
  return { ...terms, due: checkDue(options, terms) };
}

/**
 * Returns the terms with their pool. The cluster checks the names and their
 * number.
 *
 * @param {unknown} pool
 * @param {Terms} terms
 * @returns {Terms}
 */
function checkPool(pool, terms) {
  const anyOf = checkNames("pool", pool);
  if (anyOf.length === 0) {
    throw new RangeError("the pool is empty: it needs at least one name");
  }
  if (terms.due) throw new TypeError("a pool can't be used with schedule");
  refuseConflicts("a pool", terms);
  return { ...terms, anyOf };
}

/**
 * @param {Record<string, unknown>} options
 * @returns {WatchTerms}
 */
function checkWatchTerms({ renewals, outages, after, signal }) {
  return {
    renewals: checkFlag("renewals", renewals) ?? false,
    outages: checkFlag("outages", outages) ?? false,
    after: checkString("after", after ?? ""),
    signal: checkSignal(signal),
  };
}

/**
 * The cluster checks the expression and the name of the zone.
 *
 * @param {Record<string, unknown>} options
 * @param {Omit<Terms, "due">} terms
 * @returns {Due | undefined}
 */
function checkDue({ schedule, zone, at }, terms) {
  if (schedule == null) {
    if ((zone ?? at) == null) return undefined;
    throw new TypeError("zone and at can't be used without schedule");
  }
  requireExclusive("schedule", terms);
  refuseConflicts("schedule", terms);
  return {
    schedule: checkString("schedule", schedule),
    ...checkZone(zone),
    at: checkDate("at", at ?? new Date()).toISOString(),
    isAtGiven: at != null,
  };
}

/**
 * Refuses the options that go with neither a schedule nor a pool.
 *
 * @param {string} what
 * @param {Omit<Terms, "due">} terms
 */
function refuseConflicts(what, terms) {
  const conflicts = {
    keep: terms.keep > 0,
    unlessDone: terms.unlessDone,
    owner: terms.owner !== undefined,
    also: terms.also.length > 0,
  };
  for (const [name, isSet] of Object.entries(conflicts)) {
    if (isSet) throw new TypeError(`${what} can't be used with ${name}`);
  }
}

/**
 * @param {unknown} schedule
 * @param {Record<string, unknown>} options
 */
function checkDeclaration(schedule, { zone, overdueAfter, signal }) {
  const length = finite("overdueAfter", overdueAfter);
  return {
    schedule: checkString("schedule", schedule),
    ...checkZone(zone),
    overdueAfter: notNegative("overdueAfter", length),
    signal: checkSignal(signal),
  };
}

/**
 * @param {unknown} value
 * @returns {Pick<Due, "zone" | "zoneRule">}
 */
function checkZone(value) {
  if (value != null) return { zone: checkString("zone", value) };
  const { zone, zoneRule } = hostZone();
  if (zone) return { zone, zoneRule };
  throw new TypeError(
    "the time zone of this host is unknown: set zone to an IANA name, such as Europe/Berlin",
  );
}

/**
 * @param {string} name
 * @param {unknown} value
 */
function checkDate(name, value) {
  if (!util.types.isDate(value)) throw wrongType(name, "a Date", value);
  if (Number.isNaN(value.getTime()))
    throw outOfRange(name, "a valid Date", NaN);
  return value;
}

/** @param {Record<string, unknown>} options */
function checkShare(options) {
  const shared = checkFlag("shared", options.shared) ?? false;
  const limit = checkCount("limit", options.limit);
  const permits = checkCount("permits", options.permits);
  if (shared && (limit ?? permits) !== undefined) {
    throw new TypeError("shared can't be used with limit or permits");
  }
  if (permits !== undefined && limit === undefined) {
    throw new TypeError("permits can't be used without limit");
  }
  return { shared, limit, permits };
}

/**
 * The cluster checks the range.
 *
 * @param {string} name
 * @param {unknown} value
 */
function checkCount(name, value) {
  return value == null ? undefined : checkInteger(name, value);
}

/**
 * @param {string} option
 * @param {unknown} value
 */
function checkNames(option, value) {
  if (!Array.isArray(value))
    throw wrongType(option, "an array of names", value);
  return Array.from(value, (name, index) =>
    checkString(`${option}[${index}]`, name),
  );
}

/** @param {unknown} value */
function checkTtl(value) {
  const ttl = finite("ttl", value);
  return ttl && Math.max(0, ttl);
}

/**
 * A time limit may be infinite. A negative one is over already.
 *
 * @param {string} name
 * @param {unknown} value
 */
function checkTimeLimit(name, value) {
  const limit = milliseconds(name, fromSetting(value));
  return limit && Math.max(0, limit);
}

/**
 * Also takes an object that is a string in JSON, such as a database id.
 *
 * @param {string} name
 * @param {any} value
 * @returns {string}
 */
function checkString(name, value) {
  const text = value?.toJSON?.() ?? value?.valueOf?.();
  if (typeof text === "string") return text;
  // The value may be a secret.
  const type = value === null ? "null" : typeof value;
  throw new TypeError(`${name} must be a string, not ${type}`);
}

/**
 * @param {string} name
 * @param {unknown} value
 */
function checkFlag(name, value) {
  if (value == null || typeof value === "boolean") return value ?? undefined;
  throw wrongType(name, "true or false", value);
}

/**
 * @param {string} name
 * @param {unknown} value
 */
function checkInteger(name, value) {
  const number = typeof value === "bigint" ? Number(value) : value;
  if (Number.isInteger(number)) return /** @type {number} */ (number);
  throw wrongType(name, "an integer", value);
}

/** @param {unknown} value */
function checkLabels(value) {
  if (!value) return undefined;
  if (util.types.isMap(value)) return Object.fromEntries(value);
  if (isRecord(value)) return value;
  throw wrongType("labels", "an object or a Map", value);
}

/**
 * @param {any} value
 * @returns {AbortSignal | undefined}
 */
function checkSignal(value) {
  if (value == null) return undefined;
  // Test frameworks bring classes of their own, so instanceof won't do.
  if (typeof value.throwIfAborted === "function") return value;
  throw wrongType("signal", "an AbortSignal", value);
}

/**
 * @param {string} name
 * @param {number | undefined} length
 */
function notNegative(name, length) {
  if (length && length < 0) throw outOfRange(name, "0 or more", length);
  return length;
}

exports.ACQUIRE_OPTIONS = ACQUIRE_OPTIONS;
exports.checkDeclaration = checkDeclaration;
exports.checkFlag = checkFlag;
exports.checkInteger = checkInteger;
exports.checkPool = checkPool;
exports.checkString = checkString;
exports.checkTerms = checkTerms;
exports.checkTimeLimit = checkTimeLimit;
exports.checkTtl = checkTtl;
exports.checkWatchTerms = checkWatchTerms;
exports.DECLARE_OPTIONS = DECLARE_OPTIONS;
exports.knownOptions = knownOptions;
exports.LOCK_OPTIONS = LOCK_OPTIONS;
exports.WATCH_OPTIONS = WATCH_OPTIONS;
exports.WORK_OPTIONS = WORK_OPTIONS;
