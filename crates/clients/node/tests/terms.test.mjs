import assert from "node:assert/strict";
import { test } from "node:test";

import { Client, RefusedError } from "../index.js";
import { direct, limit, never, newName, proxy, until } from "./support.mjs";

test("a limit or permits of 0 or less are refused", limit, async () => {
  for (const terms of [{ limit: 0 }, { limit: -1 }, { limit: 4, permits: 0 }]) {
    await assert.rejects(
      direct.lock(newName(), terms),
      (error) =>
        error instanceof RefusedError && /limit|permits/.test(error.message),
    );
  }
});

test(
  "a shared lock can't be kept, but can still be released",
  limit,
  async () => {
    const lock = await direct.lock(newName(), { shared: true });
    await assert.rejects(lock.keep(60_000), {
      name: "TypeError",
      message: /^keep /,
    });
    await lock.release();
    assert.equal(await direct.get(lock.name), undefined);
  },
);

test("a HeldError names the lock and its oldest holder", limit, async () => {
  const name = newName();
  await direct.acquireAs(name, "old", {
    limit: 8,
    permits: 2,
    labels: { program: "old.js" },
  });
  await direct.acquire(name, { limit: 4 });
  await assert.rejects(direct.lock(newName(), { also: [name] }), {
    name: "HeldError",
    lockName: name,
    holderCount: 2,
    permitsTaken: 3,
    message: new RegExp(
      `^"${name}": the lock has 2 holders \\(3 of 4 permits\\); the oldest is old.js`,
    ),
  });
});

test("an abort gives back a grant of several locks", limit, async (t) => {
  const [name, other] = [newName(), newName()];
  const stop = new AbortController();
  const link = await proxy(t, async ({ path }, forward) => {
    const response = await forward();
    if (!path.endsWith("/acquire") || stop.signal.aborted) return response;
    stop.abort();
    return never;
  });
  const options = { also: [other], ttl: 600_000, signal: stop.signal };
  await assert.rejects(new Client(link.url).lock(name, options), {
    name: "AbortError",
  });
  await until(async () => (await direct.get(other)) === undefined);
});

test("a lock without its count or terms decides nothing", limit, async (t) => {
  for (const lock of [
    { name: "a", holders: [{ fence: 1, permits: 1 }] },
    { name: "a", holders: [{ fence: 1 }], holder_count: 1 },
  ]) {
    const link = await proxy(t, async (_, forward) => ({
      ...(await forward("/livez")),
      body: JSON.stringify(lock),
    }));
    const client = new Client(link.url, { timeout: 200 });
    await assert.rejects(client.get("a"), { name: "UnavailableError" });
  }
});
