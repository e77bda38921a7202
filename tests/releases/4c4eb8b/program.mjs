// A program written against the Node.js client of 4c4eb8b. It needs a new cluster at LOCKSTEAD_ENDPOINTS.

import assert from "node:assert/strict";
import {
  Client,
  HeldError,
  LocksteadError,
  NotHolderError,
  RefusedError,
  UnavailableError,
} from "lockstead";

const name = "4c4eb8b/node/lock";
const client = new Client(undefined, { timeout: 30_000 });
const options = {
  ttl: 60_000,
  wait: 1_000,
  owner: "web-3",
  delay: 1_000,
  labels: { why: "test" },
  signal: new AbortController().signal,
};
const fence = await client.withLock(name, options, async (lock, signal) => {
  assert.ok(lock.name === name && lock.held && lock.validFor > 0);
  assert.ok(!signal.aborted && !lock.signal.aborted);
  assert.equal(
    await client.acquireAs(name, "web-3", { ttl: 60_000 }),
    lock.token,
  );
  await assert.rejects(
    client.acquire(name),
    (error) =>
      error instanceof HeldError &&
      error.holders[0].fence === lock.fence &&
      Number(error.expiresIn) > 0,
  );
  assert.equal((await client.get(name))?.holders[0].metadata.why, "test");
  assert.equal((await client.list("4c4eb8b/node/").next()).value?.name, name);
  return lock.fence;
});
assert.equal(await client.get(name), undefined);
assert.ok((await client.withLock(name, (lock) => lock.fence)) > fence);

const token = await client.acquire(name, { ttl: 60_000, wait: 1_000 });
await client.renew(name, token, { ttl: 90_000 });
await client.release(name, token);
await assert.rejects(client.renew(name, token), NotHolderError);
await assert.rejects(
  client.acquire(name, { ttl: 1 }),
  (error) => error instanceof RefusedError && error.code === "invalid_ttl",
);
assert.ok(UnavailableError.prototype instanceof LocksteadError);

const lock = await client.lock(name);
const broken = await client.breakLock(name, lock.fence, "test", {
  holderIsDead: true,
});
assert.equal(broken.free_in_ms, 0);
await assert.rejects(lock.release(), NotHolderError);
await (await client.lock(name, { unlessDone: true })).keep(600_000);
await assert.rejects(
  client.withLock(name, { wait: 60_000, keep: 600_000 }, () => {}),
  (error) => error instanceof HeldError && error.holders[0].done,
);
