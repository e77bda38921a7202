// A program written against the Node.js client of d2658352. It needs a new cluster at LOCKSTEAD_ENDPOINTS.

import assert from "node:assert/strict";
import { Client, HeldError } from "lockstead";

const name = "d2658352/node/paused";
const endpoints = String(process.env.LOCKSTEAD_ENDPOINTS).split(",");
const client = new Client(endpoints, { timeout: 30_000 });

async function pause() {
  const response = await fetch(`${endpoints[0]}/v1/admin/locks/pause`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ name, reason: "the sale is on" }),
  });
  assert.ok(response.ok, await response.text());
}

async function whyPaused() {
  const refusal = await client.lock(name).catch((error) => error);
  assert.ok(refusal instanceof HeldError);
  return refusal.paused;
}

// A refusal tells a paused lock from one that is only held.
const token = await client.acquire(name, { ttl: 60_000 });
assert.equal(await whyPaused(), undefined);
await pause();
assert.equal(await whyPaused(), "the sale is on");
await client.release(name, token);
assert.equal(await whyPaused(), "the sale is on");
