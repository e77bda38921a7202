// Numbers and times as people read them. Times are in the browser's time zone, and name it.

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
const zoneNames = new Intl.DateTimeFormat("en-US", { timeZoneName: "short" });

/** @param {number} value */
export function number(value) {
  return numbers.format(value);
}

/**
 * A measured value, with three digits.
 * @param {number} value
 */
export function rounded(value) {
  // Adding 0 turns -0 into 0.
  return roundNumbers.format(value + 0);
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
  if (index < 0) return unbroken("0 s");
  const [unit, size] = UNITS[index];
  const whole = `${Math.floor(ms / size)} ${unit}`;
  const smaller = UNITS[index + 1];
  const rest = smaller ? Math.floor((ms % size) / smaller[1]) : 0;
  return unbroken(rest > 0 ? `${whole} ${rest} ${smaller[0]}` : whole);
}

/**
 * Like `duration`, for a time that may be short.
 * @param {number} ms
 */
export function exactDuration(ms) {
  if (Math.abs(ms) < 1000) return unbroken(`${rounded(ms)} ms`);
  return ms < 10_000 ? unbroken(`${rounded(ms / 1000)} s`) : duration(ms);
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

/**
 * A time of day for an axis, whose caption names the zone.
 * @param {number} time
 */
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
  return `${day(time)} ${zonedClock(time)}`;
}

/** @param {number} time */
export function zonedClock(time) {
  return `${clock(time)} ${zoneName(time)}`;
}

/**
 * Such as `UTC`, `EST` or `GMT+1`. It depends on the time, because of daylight saving.
 * @param {number} time
 */
export function zoneName(time) {
  const parts = zoneNames.formatToParts(time);
  return parts.find(({ type }) => type === "timeZoneName")?.value ?? "";
}

/**
 * Like `dateTime`, in another zone. Null if the browser doesn't know that zone.
 * @param {number} time
 * @param {string} timeZone An IANA name.
 */
export function dateTimeIn(time, timeZone) {
  const date = new Date(time);
  try {
    // Swedish writes dates and times as ISO 8601 does.
    const local = date.toLocaleString("sv-SE", { timeZone });
    const named = date.toLocaleString("en-US", {
      timeZone,
      timeZoneName: "short",
    });
    return `${local} ${named.split(" ").at(-1)}`;
  } catch {
    return null;
  }
}

/**
 * No-break spaces keep a duration on one line.
 * @param {string} words
 */
function unbroken(words) {
  return words.replaceAll(" ", "\u00a0");
}

/** @param {number} value */
function twoDigits(value) {
  return String(value).padStart(2, "0");
}
