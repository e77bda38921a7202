// The time zone that cron uses on this host.

"use strict";

const { fs } = require("./builtins.js");

// IANA names, but not the paths and POSIX rules that TZ may also hold.
const NAME = /^([A-Za-z_-]+|[A-Za-z]+(\/[\w+-]+)+|[CEMP]ST\d[CEMP]DT)$/;
const FILE = /zoneinfo[^/]*\/(?:posix\/|right\/)?(.+)$/;

/** Returns the IANA name, or `undefined` if it can't tell. */
function hostZone() {
  const given = process.env.TZ?.replace(/^:/, "");
  if (given && given !== "/etc/localtime") {
    return FILE.exec(given)?.[1] ?? asName(given);
  }
  return fromLink() ?? fromFile() ?? fromRuntime();
}

function fromLink() {
  if (process.platform === "win32") return undefined;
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

/** @param {string | undefined} text */
function asName(text) {
  return text && NAME.test(text) ? text : undefined;
}

exports.hostZone = hostZone;
