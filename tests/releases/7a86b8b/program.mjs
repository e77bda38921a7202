// A program written against the Node.js client of 7a86b8b. It needs a new cluster at LOCKSTEAD_ENDPOINTS.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { AlreadyDoneError, Client, HeldError } from "lockstead";

const prefix = "7a86b8b/node/";
/** @type {string[]} */
const warnings = [];
/** @type {import("lockstead").Logger} */
const logger = { debug() {}, warn: (message) => warnings.push(message) };
const endpoints = String(process.env.LOCKSTEAD_ENDPOINTS).split(",");
const client = new Client(endpoints, { timeout: 30_000, logger });

assert.equal(createRequire(import.meta.url)("lockstead").Client, Client);

// Pools.
const pool = [`${prefix}b`, `${prefix}a`];
/** @type {import("lockstead").PoolOptions} */
const options = { ttl: 60_000, wait: 1_000, delay: 1_000, labels: { try: 1 } };
await client.withLockAnyOf(pool, async (first) => {
  const second = await client.lockAnyOf(pool, options);
  assert.deepEqual([first.name, second.name], pool);
  await assert.rejects(
    client.lockAnyOf(pool),
    (error) => error instanceof HeldError && error.lockName === pool[0],
  );
  await second.release();
});
const shared = await client.withLockAnyOf(pool, { limit: 2 }, () =>
  client.withLockAnyOf(pool, { limit: 2 }, (lock) => lock.name),
);
assert.equal(shared, pool[0]);

// A lock with an owner is re-entrant.
const owned = `${prefix}owned`;
const outer = await client.lock(owned, { owner: "web-3" });
const fence = await client.withLock(
  owned,
  { owner: "web-3" },
  (lock) => lock.fence,
);
assert.equal(fence, outer.fence);
assert.equal((await client.get(owned))?.holders[0].fence, fence);
await client.release(owned, outer.token);
assert.ok(outer.signal.aborted);

// Declared and paused jobs, work that is only returned, and the node's warnings.
const name = `${prefix}job`;
const nightly = { schedule: "0 3 * * *", zone: "UTC" };
const begins = await client.declareJob(name, nightly.schedule, {
  zone: "UTC",
  overdueAfter: 90_000,
  signal: AbortSignal.timeout(60_000),
});
assert.equal(begins.getUTCHours(), 3);
const job = await client.getJob(name);
assert.equal(job?.last_start.result, "declared");
assert.equal(job?.overdue_after_ms, 90_000);
await assert.rejects(
  client.withLock(name, nightly, () => () => {}),
  TypeError,
);
assert.equal((await client.getJob(name))?.last_failure?.result, "failed");
await fetch(`${endpoints[0]}/v1/admin/jobs/pause`, {
  method: "POST",
  headers: { "content-type": "application/json" },
  body: JSON.stringify({ name, reason: "moving" }),
});
assert.equal((await client.getJob(name))?.paused?.reason, "moving");
await assert.rejects(
  client.lock(name, nightly),
  (error) => error instanceof AlreadyDoneError && error.paused === "moving",
);
await client.declareJob(`${name}/misleading`, "*/90 * * * *", { zone: "UTC" });
assert.ok(warnings.some((message) => message.includes(`${name}/misleading`)));

// Watches that report outages.
for (const watch of [
  client.watch(name, { outages: true }),
  client.watchPrefix(name, { outages: true }),
]) {
  const { value: event } = await watch.next();
  assert.ok(event);
  if (event.type === "disconnected") assert.fail(event.message);
  assert.equal(event.type, "state");
  await watch.return();
}
