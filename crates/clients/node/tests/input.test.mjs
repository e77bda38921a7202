import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import tls from "node:tls";

import { Client, RefusedError } from "../index.js";
import { direct, limit, newName, node, program, proxy } from "./support.mjs";

const week = 7 * 86_400_000;
const left = async (name) => (await direct.get(name)).holders[0].expires_in_ms;

function scratchFile(t) {
  const folder = mkdtempSync(join(tmpdir(), "lockstead-"));
  t.after(() => rmSync(folder, { recursive: true }));
  return join(folder, "file");
}

test("wrong input is named before anything is sent", limit, async (t) => {
  const link = await proxy(t);
  const client = new Client(link.url);
  const wrong = {
    keep: ["20h", NaN, Infinity, -1, true, new Date(), [5]],
    ttl: ["30s", NaN, Infinity],
    wait: ["1m", NaN],
    delay: [NaN, -1],
    owner: [7],
    labels: ["web-3"],
    signal: [new AbortController()],
    unlessDone: ["yes"],
    shared: ["yes", 1],
    limit: ["4", 1.5, NaN, Infinity, false],
    permits: ["2", 2],
    also: ["accounts/9"],
  };
  for (const [option, values] of Object.entries(wrong)) {
    for (const value of values) {
      await assert.rejects(
        client.withLock(newName(), { [option]: value }, () => {}),
        { name: /^(Type|Range)Error$/, message: new RegExp(`^${option} `) },
      );
    }
  }
  await assert.rejects(client.withLock(newName(), {}), TypeError);
  assert.deepEqual(link.requests, []);
});

test("fractions, durations and numeric settings are taken", limit, async () => {
  const name = newName();
  const ttl = { valueOf: () => 1.1 * 3_600 * 1_000 };
  await direct.withLock(name, { ttl, wait: "5000", keep: "7200000" }, () => {});
  assert.ok((await left(name)) > 7_000_000);
  await assert.rejects(direct.acquire(newName(), { ttl: 0.2 }), RefusedError);
});

test("an unknown option gets one warning", limit, async () => {
  const call = `await client.withLock("${newName()}", { keepMs: 1 }, () => {});`;
  const { stderr } = await program(call + call);
  assert.equal(stderr.match(/keepMs/g)?.length, 1);
});

test("a keep that is too long is refused before the work", limit, async () => {
  const name = newName();
  await assert.rejects(direct.withLock(name, { keep: week }, assert.fail), {
    name: "RefusedError",
    message: /keep.*ttl.*--ttl-max-ms/,
  });
  assert.equal(await direct.get(name), undefined);
});

test("after the work, it is cut to the longest TTL", limit, async () => {
  const lock = await direct.lock(newName());
  await assert.rejects(lock.keep(week), RefusedError);
  assert.ok((await direct.get(lock.name)).holders[0].done);
  assert.ok((await left(lock.name)) > 86_000_000);
});

test("endpoints may be written in many ways", limit, async (t) => {
  const { url } = await proxy(t, ({ path }, forward) =>
    path.startsWith("/locks/") ? forward(path.slice(6)) : { status: 404 },
  );
  const all = [
    ` ${node.toUpperCase()}// ,`,
    `${new URL(node).host}\n${node}`,
    [new URL(node), node],
    `${url}/locks/`,
    `${node}/v1`,
  ];
  for (const endpoints of all) {
    await new Client(endpoints).withLock(newName(), () => {});
  }
  assert.throws(
    () => new Client("http://me:sec,ret@localhost"),
    (error) => error instanceof TypeError && !/sec/.test(error.message),
  );
});

test("a key file that is no use is named, and its content is not", (t) => {
  const folder = mkdtempSync(join(tmpdir(), "lockstead-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const keyFile = join(folder, "key");
  const make = () => new Client("https://127.0.0.1:1", { keyFile });
  const isClear = ({ message }) =>
    message.includes(keyFile) && !message.includes("hidden");
  assert.throws(make, isClear);
  for (const content of [" \n", "lsk_hidden\nmore", "lsk_hidden".repeat(999)]) {
    writeFileSync(keyFile, content);
    assert.throws(make, isClear);
  }
  writeFileSync(keyFile, "\ufeff lsk_hidden\r\n");
  make();
});

test("a key file in UTF-16 is refused", (t) => {
  const keyFile = scratchFile(t);
  const make = () => new Client("https://127.0.0.1:1", { keyFile });
  const isClear = ({ message }) =>
    message.includes(keyFile) &&
    /UTF-8/.test(message) &&
    !/hidden/.test(message);
  for (const key of [
    "\ufefflsk_hidden",
    "lsk_hidden",
    "eyJ".padEnd(8_192, "a"),
  ]) {
    writeFileSync(keyFile, key, "utf16le");
    assert.throws(make, isClear);
  }
});

test("a CA file must be PEM in UTF-8", (t) => {
  const ca = scratchFile(t);
  const make = () => new Client("https://127.0.0.1:1", { ca });
  const isClear = ({ message }) =>
    message.includes(ca) && /PEM in UTF-8/.test(message);
  const [pem] = tls.rootCertificates;
  const utf16 = Buffer.from(`\ufeff${pem}`, "utf16le");
  for (const content of [
    "",
    utf16,
    utf16.subarray(2),
    new X509Certificate(pem).raw,
  ]) {
    writeFileSync(ca, content);
    assert.throws(make, isClear);
  }
});

test("the longest JWT fits a key file, but is no path", (t) => {
  const folder = mkdtempSync(join(tmpdir(), "lockstead-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const make = (keyFile) => new Client("https://127.0.0.1:1", { keyFile });
  const jwt = "eyJ.hidden-_.".padEnd(8_192, "a");
  writeFileSync(join(folder, "key"), `\ufeff${jwt}\r\n`);
  make(join(folder, "key"));
  assert.throws(
    () => make(jwt),
    ({ message }) => !message.includes("hidden"),
  );
});

test("a keep that is over releases the lock", limit, async () => {
  const name = newName();
  await (await direct.lock(name)).keep(-500);
  assert.equal(await direct.get(name), undefined);
});

test("an empty variable is no option", limit, async () => {
  const empty = { wait: "", keep: " " };
  assert.equal(await direct.withLock(newName(), empty, () => 7), 7);
});

test("a generator is refused as work", limit, async () => {
  for (const work of [function* () {}, async function* () {}]) {
    await assert.rejects(direct.withLock(newName(), work), /generator/);
  }
});
