// A program that follows the manual of 0.8.0. It needs a new cluster at
// LOCKSTEAD_ENDPOINTS, and lockstead on the PATH.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { AlreadyDoneError, Client, HeldError, NotHolderError } from "lockstead";

const client = new Client();

// A held lock is refused.
const kept = await client.lock("kept", { ttl: 5000 });
await assert.rejects(client.lock("kept"), HeldError);

// A broken lock is lost. A waiter gets it when its TTL is over.
const broken = await client.lock("broken", { ttl: 5000 });
const options = ["--fence", `${broken.fence}`, "--reason", "test"];
execFileSync("lockstead", ["break", "broken", ...options]);
await client.withLock("broken", { wait: 60_000 }, async (waiter) => {
  assert.ok(waiter.fence > broken.fence);
});
assert.ok(broken.signal.aborted);
assert.equal(broken.lostReason, "not_holder");
await assert.rejects(broken.release(), NotHolderError);

// The first lock is older than its TTL by now, so only renewals have kept it.
assert.ok(kept.held);
await kept.release();

// A released lock is free at once.
await client.withLock("kept", async (again) => {
  assert.ok(again.fence > kept.fence);
});

// An owner enters its lock again, and holds it until its last guard ends.
const outer = await client.lock("owned", { owner: "web-3" });
const inner = await client.lock("owned", { owner: "web-3" });
assert.equal(inner.fence, outer.fence);
await inner.release();
await assert.rejects(client.lock("owned"), HeldError);
await outer.release();
await client.withLock("owned", async () => {});

// A job runs once in its period.
let runs = 0;
const runJob = () =>
  client.withLock("job", { schedule: "@yearly" }, async () => {
    runs += 1;
  });
await runJob();
await assert.rejects(runJob(), AlreadyDoneError);
assert.equal(runs, 1);
