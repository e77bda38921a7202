// Numbers and times as people read them. Times are in the browser's time zone.

/** @type {[string, number][]} */
const UNITS = [
  ["d", 86_400_000],
  ["h", 3_600_000],
  ["min", 60_000],
  ["s", 1000],
];

const numbers = new Intl.NumberFormat("en-US");
const roundNumbers = new Intl.NumberFormat("en-US", {
  maximumSignificantDigits: 3,
});

/** @param {number} value */
export function number(value) {
  return numbers.format(value);
}

/**
 * A measured value, with three digits.
 * @param {number} value
 */
export function rounded(value) {
  return roundNumbers.format(value);
}

/**
 * @param {number} count
 * @param {string} noun
 */
export function counted(count, noun) {
  return `${number(count)} ${noun}${count === 1 ? "" : "s"}`;
}

/**
 * A time in its two largest units, in whole seconds: `3 min 20 s`.
 * @param {number} ms
 */
export function duration(ms) {
  const index = UNITS.findIndex(([, size]) => ms >= size);
  if (index < 0) return "0 s";
  const [unit, size] = UNITS[index];
  const whole = `${Math.floor(ms / size)} ${unit}`;
  const smaller = UNITS[index + 1];
  const rest = smaller ? Math.floor((ms % size) / smaller[1]) : 0;
  return rest > 0 ? `${whole} ${rest} ${smaller[0]}` : whole;
}

/**
 * Like `duration`, for a time that may be short.
 * @param {number} ms
 */
export function exactDuration(ms) {
  if (Math.abs(ms) < 1000) return `${rounded(ms)} ms`;
  return ms < 10_000 ? `${rounded(ms / 1000)} s` : duration(ms);
}

/**
 * @param {number} time
 * @param {number} now
 */
export function relative(time, now) {
  if (Math.abs(time - now) < 1000) return "now";
  return time < now
    ? `${duration(now - time)} ago`
    : `in ${duration(time - now)}`;
}

/** @param {number} time */
export function clock(time) {
  const date = new Date(time);
  return [date.getHours(), date.getMinutes(), date.getSeconds()]
    .map(twoDigits)
    .join(":");
}

/** @param {number} time */
export function day(time) {
  const date = new Date(time);
  return [date.getFullYear(), date.getMonth() + 1, date.getDate()]
    .map(twoDigits)
    .join("-");
}

/** @param {number} time */
export function dateTime(time) {
  return `${day(time)} ${clock(time)}`;
}

/** @param {number} value */
function twoDigits(value) {
  return String(value).padStart(2, "0");
}
