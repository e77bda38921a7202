// The checks of lengths of time and of `keep`, for options and for a held lock.

"use strict";

const { util } = require("../platform/builtins.js");

/**
 * Work that is to be done once is done by one program alone.
 *
 * @param {string} name
 * @param {Pick<import("./values.js").Terms, "shared" | "limit">} terms
 */
function requireExclusive(name, { shared, limit }) {
  if (!shared && limit === undefined) return;
  const option = shared ? "shared" : "limit";
  throw new TypeError(
    `${name} needs an exclusive lock, so it can't be used with ${option}`,
  );
}

/**
 * It is negative if the period has ended during the work.
 *
 * @param {unknown} value
 */
function checkKeep(value) {
  return finite("keep", fromSetting(value)) ?? 0;
}

/**
 * Reads `process.env.WAIT` and `isNightly && 60_000` as they are meant.
 *
 * @param {unknown} value
 */
function fromSetting(value) {
  if (value === false) return 0;
  if (typeof value !== "string") return value;
  if (value.trim() === "") return undefined;
  return Number.isNaN(Number(value)) ? value : Number(value);
}

/**
 * Takes a number, a bigint, or a duration of Temporal, Luxon or Moment.
 *
 * @param {string} name
 * @param {any} value
 */
function milliseconds(name, value) {
  if (value == null) return undefined;
  const isTemporal = value[Symbol.toStringTag] === "Temporal.Duration";
  const plain = isTemporal ? value.total("milliseconds") : value.valueOf?.();
  if (
    !["number", "bigint"].includes(typeof plain) ||
    util.types.isDate(value)
  ) {
    throw wrongType(name, "a number of milliseconds", value);
  }
  const length = Number(plain);
  if (Number.isNaN(length)) throw outOfRange(name, "a number", length);
  // 0 has a meaning of its own, so nothing else is rounded to it.
  return Math.round(length) || Math.sign(length);
}

/**
 * @param {string} name
 * @param {unknown} value
 */
function finite(name, value) {
  const length = milliseconds(name, value);
  if (length === undefined || Number.isFinite(length)) return length;
  throw outOfRange(name, "finite", length);
}

/**
 * @param {string} name
 * @param {string} wanted
 * @param {unknown} value
 */
function wrongType(name, wanted, value) {
  const shown = util.inspect(value, { depth: -1, maxStringLength: 40 });
  return new TypeError(`${name} must be ${wanted}, not ${shown}`);
}

/**
 * @param {string} name
 * @param {string} wanted
 * @param {number} value
 */
function outOfRange(name, wanted, value) {
  return new RangeError(`${name} must be ${wanted}, not ${value}`);
}

exports.checkKeep = checkKeep;
exports.finite = finite;
exports.fromSetting = fromSetting;
exports.milliseconds = milliseconds;
exports.outOfRange = outOfRange;
exports.requireExclusive = requireExclusive;
exports.wrongType = wrongType;
