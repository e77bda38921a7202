// npm's redlock, whose package has no tests. Run by test_libraries.py.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { after, test } from "node:test";

// Unlike `import`, it looks in NODE_PATH.
const require = createRequire(import.meta.url);
const Redis = require("ioredis");
const { default: Redlock, ExecutionError } = require("redlock");

const MINUTE = 60_000;
const redis = new Redis(Number(process.env.REDIS_PORT), "127.0.0.1");
const redlock = new Redlock([redis], { retryCount: 0 });
const patient = new Redlock([redis], { retryCount: -1, retryDelay: 20 });
after(() => redis.disconnect());

test("a lock excludes others until it is released", async () => {
  const lock = await redlock.acquire(["one"], MINUTE);
  assert.equal(await redis.get("one"), lock.value);
  await assert.rejects(redlock.acquire(["one"], MINUTE), ExecutionError);
  await lock.release();
  await redlock.acquire(["one"], MINUTE);
});

test("an extension keeps the fencing token", async () => {
  const lock = await redlock.acquire(["extended"], MINUTE);
  const fence = () => redis.call("LOCKSTEAD.FENCE", "extended", lock.value);
  const before = await fence();
  assert.ok(before > 0);
  await lock.extend(10 * MINUTE);
  assert.ok((await redis.pttl("extended")) > MINUTE);
  assert.equal(await fence(), before);
});

test("several resources are taken all or none", async () => {
  const lock = await redlock.acquire(["a", "b"], MINUTE);
  await assert.rejects(redlock.acquire(["c", "b"], MINUTE), ExecutionError);
  assert.deepEqual(
    [await redis.exists("a", "b"), await redis.exists("c")],
    [2, 0],
  );
  await lock.release();
  assert.equal(await redis.exists("a", "b"), 0);
});

test("an expired lock can't release the next holder's", async () => {
  const old = await patient.acquire(["expired"], 500);
  const next = await patient.acquire(["expired"], MINUTE);
  await assert.rejects(redlock.release(old), ExecutionError);
  assert.equal(await redis.get("expired"), next.value);
});

test("workers take turns", async () => {
  let count = 0;
  const add = async () => {
    const before = count;
    await redis.exists("turns");
    count = before + 1;
  };
  const work = () => patient.using(["turns"], MINUTE, add);
  await Promise.all(Array.from({ length: 8 }, work));
  assert.equal(count, 8);
});
