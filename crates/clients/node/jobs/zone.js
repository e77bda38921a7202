// The time zone that cron uses on this host.

"use strict";

const { fs } = require("../platform/builtins.js");

// IANA names, but not the paths and POSIX rules that TZ may also hold.
const NAME = /^([A-Za-z_-]+|[A-Za-z]+(\/[\w+-]+)+|[CEMP]ST\d[CEMP]DT)$/;
const FILE = /zoneinfo[^/]*\/(?:posix\/|right\/)?(.+)$/;
// From version 2 on, a TZif file ends with its rule (RFC 8536, section 3.3).
const HEADER = /^TZif[2-9]/;
const FOOTER = /\n([ -~]{1,128})\n$/;
// Far more than any real zone file takes.
const FILE_BYTES_MAX = 256 * 1024;

/**
 * @typedef {object} Zone
 * @property {string} [zone] the IANA name, unless it is unknown
 * @property {string} [zoneRule] the POSIX TZ rule that the host's clock follows.
 *   It tells the node that `zone` is a guess, which the node then checks: a
 *   container often has one zone's file under the name of another.
 */

/** @returns {Zone} */
function hostZone() {
  const given = process.env.TZ?.replace(/^:/, "");
  if (given && given !== "/etc/localtime") {
    return { zone: FILE.exec(given)?.[1] ?? asName(given) };
  }
  // Its clock follows no file.
  if (process.platform === "win32") return { zone: fromRuntimeOnWindows() };
  const zone = fromLink() ?? fromFile() ?? fromRuntime();
  const zoneRule = readRule();
  // There is nothing to check then.
  if (zoneRule === "UTC0" && isUtc(zone)) return { zone };
  return { zone, zoneRule };
}

function readRule() {
  let file;
  try {
    // Without a zone file the clock shows UTC, whatever the names say.
    const found = fs.statSync("/etc/localtime", { throwIfNoEntry: false });
    if (!found?.isFile() || found.size === 0) return "UTC0";
    file = fs.openSync("/etc/localtime", "r");
    const data = Buffer.allocUnsafe(FILE_BYTES_MAX);
    const length = fs.readSync(file, data);
    const text = data.toString("latin1", 0, length);
    const isWhole = length < FILE_BYTES_MAX && HEADER.test(text);
    return isWhole ? FOOTER.exec(text)?.[1] : undefined;
  } catch {
    return undefined;
  } finally {
    if (file !== undefined) fs.closeSync(file);
  }
}

function fromLink() {
  try {
    return FILE.exec(fs.readlinkSync("/etc/localtime"))?.[1];
  } catch (error) {
    const { code } = /** @type {NodeJS.ErrnoException} */ (error);
    return code === "ENOENT" ? "UTC" : undefined;
  }
}

function fromFile() {
  try {
    return asName(fs.readFileSync("/etc/timezone", "utf8").trim());
  } catch {
    return undefined;
  }
}

function fromRuntime() {
  // With a TZ that is no name, the runtime doesn't report the host's zone.
  if (process.env.TZ !== undefined) return undefined;
  const { timeZone } = new Intl.DateTimeFormat().resolvedOptions();
  return timeZone === "Etc/Unknown" ? undefined : asName(timeZone);
}

/** The runtime may say UTC for a zone that it can't name. Its clock shows that. */
function fromRuntimeOnWindows() {
  const zone = fromRuntime();
  const year = new Date().getFullYear();
  const isShifted = [0, 6].some(
    (month) => new Date(year, month).getTimezoneOffset() !== 0,
  );
  return isUtc(zone) && isShifted ? undefined : zone;
}

/** @param {string | undefined} zone */
function isUtc(zone) {
  return zone === "UTC" || zone === "Etc/UTC";
}

/** @param {string | undefined} text */
function asName(text) {
  return text && NAME.test(text) ? text : undefined;
}

exports.hostZone = hostZone;
