// A program written against the Node.js client of df7ef9a. It needs a new cluster at LOCKSTEAD_ENDPOINTS.

import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import {
  AlreadyDoneError,
  Client,
  HeldError,
  NotHolderError,
  RefusedError,
} from "lockstead";

const prefix = "df7ef9a/node/";
const ttl = 600_000;
/** @type {string[]} */
const warnings = [];
/** @type {import("lockstead").Logger} */
const logger = { debug() {}, warn: (message) => warnings.push(message) };
const endpoints = String(process.env.LOCKSTEAD_ENDPOINTS).split(",");
const client = new Client(endpoints, { timeout: 30_000, logger });

// Endpoints as a URL, and a key file. A new client connects to nothing yet.
const folder = mkdtempSync(join(tmpdir(), "lockstead-"));
const keyFile = join(folder, "key");
const secure = new URL("https://127.0.0.1:7401");
assert.throws(() => new Client(secure, { keyFile }), /key file/);
writeFileSync(keyFile, "lsk_secret\n");
assert.ok(new Client(secure, { keyFile }));
rmSync(folder, { recursive: true });

// Shared locks, semaphores, and several locks at once.
const catalog = `${prefix}catalog`;
await client.withLock(catalog, { ttl, shared: true }, async () => {
  const token = await client.acquire(catalog, { ttl, shared: true });
  const state = await client.get(catalog);
  assert.equal(state?.holder_count, 2);
  assert.equal(state?.holders[0].mode, "shared");
  assert.equal(state?.holders[0].limit, null);
  await client.release(catalog, token);
});
const pool = `${prefix}pool`;
const permits = { ttl, limit: 3, permits: 2 };
const pooled = await client.acquireAs(pool, "web-3", permits);
assert.equal(await client.acquireAs(pool, "web-3", permits), pooled);
assert.equal((await client.get(pool))?.permits_taken, 2);
assert.equal((await client.get(pool))?.holders[0].permits, 2);
await assert.rejects(
  client.lock(pool, permits),
  (error) =>
    error instanceof HeldError &&
    error.holderCount === 1 &&
    error.permitsTaken === 2,
);
await client.release(pool, pooled);

const [from, to] = [`${prefix}accounts/7`, `${prefix}accounts/9`];
const labels = new Map([["order", 7]]);
const both = await client.lock(from, { ttl, also: [to], labels });
assert.deepEqual(both.names, [from, to]);
assert.deepEqual((await client.get(to))?.holders[0].names, [from, to]);
assert.equal((await client.get(to))?.holders[0].metadata.order, "7");
await assert.rejects(
  client.lock(pool, { also: [to] }),
  (error) => error instanceof HeldError && error.lockName === to,
);

// The reason for a loss.
assert.equal(both.lostReason, null);
const broken = await client.breakLock(from, both.fence, "test", {
  holderIsDead: true,
});
assert.deepEqual(broken.names, [from, to]);
await assert.rejects(both.release(), NotHolderError);
assert.equal(both.lostReason, "not_holder");
assert.ok(warnings.some((message) => message.includes(from)));

// Scheduled jobs. A fixed `at` keeps all runs in one period.
const job = `${prefix}nightly`;
const at = new Date();
const nightly = { ttl, schedule: "0 3 * * *", zone: "UTC", at };
assert.equal(await client.getJob(job), undefined);
const failing = await client.lock(job, nightly);
const period = Number(failing.period);
assert.equal(Number(failing.nextPeriod) - period, 86_400_000);
await assert.rejects(
  client.lock(job, nightly),
  (error) =>
    error instanceof HeldError &&
    Number(error.period) === period &&
    Number(error.holderPeriod) === period,
);
await failing.fail?.();
const fence = await client.withLock(job, nightly, (lock) => lock.fence);
await assert.rejects(
  client.lock(job, nightly),
  (error) =>
    error instanceof AlreadyDoneError &&
    Number(error.nextPeriod) === period + 86_400_000 &&
    error.lastSuccess.fence === fence &&
    error.lateBy === Number(at) - period &&
    !error.otherSchedule,
);
const record = await client.getJob(job);
assert.equal(record?.schedule, nightly.schedule);
assert.equal(record?.last_failure?.fence, failing.fence);
assert.equal(record?.last_success?.fence, fence);
assert.equal(record?.running, false);
await (await client.lock(`${job}-2`, nightly)).done?.();
assert.ok((await client.getJob(`${job}-2`))?.done_period);
await assert.rejects(client.lock(job, { schedule: "never" }), RefusedError);

/**
 * It compiles only as long as a watch has no other types of events.
 *
 * @param {import("lockstead").WatchEvent | void} event
 * @returns {string}
 */
function inWords(event) {
  assert.ok(event);
  switch (event.type) {
    case "state":
      return `state ${event.holds.length}`;
    case "held":
    case "renewed":
    case "done":
    case "cooldown":
      return `${event.type} ${event.hold.name}`;
    case "ended":
      return `ended ${event.hold.why}`;
  }
}

// Watches.
const leader = `${prefix}watched/leader`;
const stop = new AbortController();
const watch = client.watch(leader, { renewals: true, signal: stop.signal });
const { value: first } = await watch.next();
assert.equal(inWords(first), "state 0");
const token = await client.acquire(leader, { ttl });
assert.equal(inWords((await watch.next()).value), `held ${leader}`);
await client.renew(leader, token, { ttl: 2 * ttl });
assert.equal(inWords((await watch.next()).value), `renewed ${leader}`);
// A node may lag, and a watch that can't resume begins with a state.
for (const other of [
  client.watchPrefix(`${prefix}watched/`),
  client.watch(leader, { after: first?.id }),
]) {
  for await (const event of other) {
    if (inWords(event) === "state 0") continue;
    assert.ok([`held ${leader}`, "state 1"].includes(inWords(event)));
    break;
  }
}
await client.release(leader, token);
assert.equal(inWords((await watch.next()).value), "ended released");
stop.abort();
await assert.rejects(watch.next(), { name: "AbortError" });
