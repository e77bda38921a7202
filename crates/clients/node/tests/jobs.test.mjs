import assert from "node:assert/strict";
import { test } from "node:test";

import { AlreadyDoneError, Client, NotHolderError } from "../index.js";
import { direct, limit, newName, proxy } from "./support.mjs";

const yearly = { schedule: "@yearly", zone: "UTC" };

test("wrong options of a job are refused before anything is sent", async (t) => {
  const link = await proxy(t);
  for (const [options, message] of [
    [{ schedule: 3 }, /schedule must be a string/],
    [{ ...yearly, at: "03:00" }, /at must be a Date/],
    [{ ...yearly, at: new Date(NaN) }, /at must be a valid Date/],
    [{ ...yearly, owner: "me" }, /with owner/],
    [{ at: new Date() }, /without schedule/],
  ]) {
    await assert.rejects(new Client(link.url).lock("a", options), message);
  }
  assert.equal(link.connections, 0);
});

test("only a job can be done, and it can't be kept", limit, async () => {
  const job = await direct.lock(newName(), yearly);
  await assert.rejects(job.keep(60_000), TypeError);
  await job.done();
  const plain = await direct.lock(newName());
  await assert.rejects(plain.done(), TypeError);
  await plain.release();
});

test(
  "a success is repeated beyond the timeout, until the lease ends",
  limit,
  async (t) => {
    let failures = 3;
    const link = await proxy(t, ({ path }, forward) =>
      path.endsWith("/release") && failures-- > 0 ? { status: 502 } : forward(),
    );
    const client = new Client(link.url, { timeout: 0 });
    const name = newName();
    const fence = await client.withLock(name, yearly, (lock) => lock.fence);
    assert.equal((await direct.getJob(name)).last_success.fence, fence);

    failures = Infinity;
    const lock = await client.lock(newName(), { ...yearly, ttl: 1_000 });
    await assert.rejects(lock.done(), NotHolderError);
    assert.equal(lock.lostReason, "expired");
  },
);

test("a skipped job warns of a schedule that looks wrong", limit, async (t) => {
  const name = newName();
  const warnings = [];
  const logger = { debug() {}, warn: (text) => warnings.push(text) };
  const link = await proxy(t);
  const client = new Client(link.url, { logger });
  // Its period began half an hour ago.
  const minute = (new Date().getUTCMinutes() + 30) % 60;
  const hourly = { schedule: `${minute} * * * *`, zone: "UTC" };
  await client.withLock(name, hourly, () => {});
  for (const [options, expected] of [
    [hourly, /^.*min into its period.*$/],
    [{ ...hourly, at: new Date() }, /^$/],
    [
      { ...yearly, at: new Date("2020-06-01") },
      /^.*last ran with the schedule.*$/,
    ],
  ]) {
    await assert.rejects(client.lock(name, options), AlreadyDoneError);
    assert.match(warnings.splice(0).join("\n"), expected);
  }
});
