import assert from "node:assert/strict";
import fs from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test } from "node:test";

import { Client } from "../index.js";
import { hostZone } from "../jobs/zone.js";
import { limit, newName, recorder } from "./support.mjs";

/** A zone file of version 2, without its tables. */
const tzif = (rule) => `TZif2\0\n\0\n${rule}\n`;
// The host's zone file is mounted over that of UTC.
const tokyoContainer = { link: "Etc/UTC", file: tzif("JST-9") };

/**
 * Makes this process see another /etc and TZ until the test ends. /etc/localtime
 * links to the zone `link`, and reading it gives `file`.
 */
function pretend(t, { tz, link, file, timezone }) {
  const root = fs.mkdtempSync(join(tmpdir(), "lockstead-"));
  const localtime = join(root, "localtime");
  const target = link ? join(root, "zoneinfo", link) : localtime;
  fs.mkdirSync(dirname(target), { recursive: true });
  if (link) fs.symlinkSync(target, localtime);
  if (file) fs.writeFileSync(target, file);
  if (timezone) fs.writeFileSync(join(root, "timezone"), timezone);
  const methods = ["openSync", "readFileSync", "readlinkSync", "statSync"];
  for (const method of methods) {
    const real = fs[method];
    t.mock.method(fs, method, (path, ...rest) =>
      real(String(path).replace(/^\/etc\b/, root), ...rest),
    );
  }
  const { env } = process;
  process.env = { ...env, TZ: tz };
  t.after(() => {
    process.env = env;
    fs.rmSync(root, { recursive: true });
  });
}

const longest = "A".repeat(128);
const inTokyo = (file) => ({ link: "Asia/Tokyo", file });
const cutAfterARule = `${"TZif2".padEnd(256 * 1024 - 7, "\0")}\nJST-9\nmore`;
for (const [what, host, zone, zoneRule] of [
  ["a mounted file", tokyoContainer, "Etc/UTC", "JST-9"],
  ["a copy", { file: tzif("JST-9"), timezone: "UTC\n" }, "UTC", "JST-9"],
  ["an empty TZ", { ...tokyoContainer, tz: "" }, "Etc/UTC", "JST-9"],
  [
    "TZ=:/etc/localtime",
    { ...tokyoContainer, tz: ":/etc/localtime" },
    "Etc/UTC",
    "JST-9",
  ],
  ["a zone in TZ", { ...tokyoContainer, tz: "Asia/Seoul" }, "Asia/Seoul"],
  ["true UTC", { link: "Etc/UTC", file: tzif("UTC0") }, "Etc/UTC"],
  ["UTC called Tokyo", inTokyo(tzif("UTC0")), "Asia/Tokyo", "UTC0"],
  ["no file", {}, "UTC"],
  ["a dangling link", { link: "Asia/Tokyo" }, "Asia/Tokyo", "UTC0"],
  ["the longest rule", inTokyo(tzif(longest)), "Asia/Tokyo", longest],
  ["a longer rule", inTokyo(tzif(`${longest}A`)), "Asia/Tokyo"],
  ["an empty rule", inTokyo(tzif("")), "Asia/Tokyo"],
  ["an unprintable rule", inTokyo(tzif("JST\x1b-9")), "Asia/Tokyo"],
  ["a file of version 1", inTokyo("TZif\0\nJST-9\n"), "Asia/Tokyo"],
  ["another kind of file", inTokyo("other\nJST-9\n"), "Asia/Tokyo"],
  ["a huge file", inTokyo(cutAfterARule), "Asia/Tokyo"],
]) {
  test(`the zone of a host with ${what}`, (t) => {
    pretend(t, host);
    const found = hostZone();
    assert.deepEqual([found.zone, found.zoneRule], [zone, zoneRule]);
  });
}

test("Windows is on UTC only if its clock says so", (t) => {
  pretend(t, { timezone: "UTC" });
  const { platform } = process;
  Object.defineProperty(process, "platform", { value: "win32" });
  t.after(() =>
    Object.defineProperty(process, "platform", { value: platform }),
  );
  let runtime;
  const { prototype } = Intl.DateTimeFormat;
  t.mock.method(prototype, "resolvedOptions", () => runtime);
  t.mock.method(Date.prototype, "getTimezoneOffset", () => runtime.offset);
  for (const [timeZone, offset, zone] of [
    ["Asia/Tokyo", -540, "Asia/Tokyo"],
    ["UTC", 0, "UTC"],
    ["UTC", -540, undefined],
    ["Etc/Unknown", 0, undefined],
  ]) {
    runtime = { timeZone, offset };
    assert.deepEqual(hostZone(), { zone });
  }
});

test("a job follows the host's clock, not a wrong name", limit, async (t) => {
  pretend(t, tokyoContainer);
  const logger = recorder();
  const client = new Client(undefined, { logger });
  const schedule = "0 3 * * *";
  const hour = (lock) => lock.period.getUTCHours();
  assert.equal(await client.withLock(newName(), { schedule }, hour), 18);
  const next = await client.declareJob(newName(), schedule);
  assert.equal(next.getUTCHours(), 18);
  const named = { schedule, zone: "Etc/UTC" };
  assert.equal(await client.withLock(newName(), named, hour), 3);
  assert.equal(logger.warnings.length, 2);
});
