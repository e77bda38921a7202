// A program written against the Node.js client of 9f7ba7ec. It needs a new cluster at LOCKSTEAD_ENDPOINTS.

import assert from "node:assert/strict";
import { Client, HeldError, NotHolderError } from "lockstead";

const prefix = "9f7ba7ec/node/";
const endpoints = String(process.env.LOCKSTEAD_ENDPOINTS).split(",");
const client = new Client(endpoints, { timeout: 30_000 });

/**
 * @param {string} verb
 * @param {object} body
 */
async function operate(verb, body) {
  const response = await fetch(`${endpoints[0]}/v1/admin/locks/${verb}`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(body),
  });
  assert.ok(response.ok, await response.text());
}

// A paused lock counts as held, and a pool passes it over.
const paused = `${prefix}paused`;
await client.withLock(paused, () =>
  operate("pause", { name: paused, reason: "the sale is on" }),
);
await assert.rejects(
  client.lock(paused, { wait: 100, labels: { standby: true } }),
  (error) =>
    error instanceof HeldError &&
    error.message.includes("the sale is on") &&
    error.holders.length === 0,
);
const pool = [paused, `${paused}/2`];
assert.equal(await client.withLockAnyOf(pool, (lock) => lock.name), pool[1]);
await operate("resume", { name: paused });
assert.ok(await client.withLock(paused, (lock) => lock.held));

// The error for a lost lock says how it has ended.
const broken = `${prefix}broken`;
const token = await client.acquire(broken, { ttl: 60_000 });
await operate("break", {
  name: broken,
  fence: (await client.get(broken))?.holders[0].fence,
  reason: "it hangs",
  holder_is_dead: true,
});
await assert.rejects(
  client.renew(broken, token),
  (error) =>
    error instanceof NotHolderError && error.message.includes("it hangs"),
);

// A job ends with the last promise of a list that it returns.
const job = `${prefix}job`;
await assert.rejects(
  client.withLock(job, { schedule: "0 3 * * *", zone: "UTC" }, () => [
    Promise.resolve(1),
    Promise.reject(new RangeError("no number")),
  ]),
  RangeError,
);
assert.equal((await client.getJob(job))?.last_start.result, "failed");
