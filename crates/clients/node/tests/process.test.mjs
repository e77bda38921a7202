import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { direct, limit, newName, program, until } from "./support.mjs";

describe("in a process of its own", { concurrency: true, ...limit }, () => {
  test("a job that blocks the event loop keeps its lock", async () => {
    // Each step is longer than a try may be silent. Together they outlast the TTL.
    await program(`
      await client.withLock("${newName()}", { ttl: 8_000 }, async () => {
        for (let step = 0; step < 4; step++) {
          Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2_100);
          await new Promise(setImmediate);
        }
      });`);
  });

  test("a lock and its connection don't keep it running", async () => {
    const name = newName();
    await program(
      `globalThis.lock = await client.lock("${name}", { ttl: 600_000 });`,
    );
    assert.ok(await direct.get(name));
  });

  test("process.exit() leaves the lock to its TTL, and not done", async () => {
    const name = newName();
    const options = "{ ttl: 600_000, keep: 3_600_000 }";
    await program(
      `await client.withLock("${name}", ${options}, () => process.exit(0));`,
    );
    assert.equal((await direct.get(name)).holders[0].done, false);
  });

  test("an abort at any moment leaves no lock", async () => {
    const prefix = newName();
    await program(`
      for (let number = 0; number < 60; number++) {
        const stop = new AbortController();
        const abort = (turns) => (turns ? setImmediate(abort, turns - 1) : stop.abort());
        abort(number * number);
        const options = { ttl: 600_000, wait: number % 2 && 1_000, signal: stop.signal };
        await client.withLock("${prefix}" + number, options, () => {}).catch((error) => {
          if (error !== stop.signal.reason) throw error;
        });
      }`);
    await until(async () => (await direct.list(prefix).next()).done);
  });

  test("a lock that is garbage-collected gets a warning", async () => {
    const name = newName();
    const { stderr } = await program(`
      await client.lock("${name}", { ttl: 600_000 }).then(() => {});
      const collecting = setInterval(gc, 50);
      process.on("warning", () => clearInterval(collecting));`);
    assert.match(stderr, new RegExp(`${name}.*garbage-collected`));
  });
});
