// Guards that share a token, beyond what the conformance cases show.

import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { Client } from "../index.js";
import {
  direct,
  limit,
  never,
  newName,
  node,
  preloading,
  program,
  proxy,
  refusal,
  until,
} from "./support.mjs";

const mine = { owner: "me", ttl: 600_000 };
const patient = { timeout: 60_000 };
const isAcquire = ({ path }) => path.endsWith("/acquire");
const isRelease = ({ path }) => path.endsWith("/release");
const isFree = async (name) => !(await direct.get(name));

/** A client whose grants are decided at once, and answered after `open()`. */
async function delayed(t) {
  let [isDecided, isOpen] = [false, false];
  const link = await proxy(t, async (request, forward) => {
    const response = await forward();
    if (!isAcquire(request)) return response;
    isDecided = true;
    await until(() => isOpen);
    return response;
  });
  return {
    client: new Client(link.url, patient),
    decided: () => until(() => isDecided),
    open: () => (isOpen = true),
  };
}

function withWarnings(endpoint) {
  const warnings = [];
  const logger = { debug() {}, warn: (line) => warnings.push(line) };
  return { client: new Client(endpoint, { ...patient, logger }), warnings };
}

describe("guards with one owner", { concurrency: true, ...limit }, () => {
  test("an aborted acquire sends the release that was put off", async (t) => {
    const [name, stop] = [newName(), new AbortController()];
    const { client, decided, open } = await delayed(t);
    const first = await direct.lock(name, mine);
    const second = client.lock(name, { ...mine, signal: stop.signal });
    await decided();
    await first.release();
    assert.ok(await direct.get(name));
    stop.abort();
    await assert.rejects(second, { name: "AbortError" });
    open();
    await until(() => isFree(name));
  });

  const onLinux = { skip: process.platform !== "linux" };
  test("a release that was put off ends with a suspend", onLinux, async () => {
    const name = newName();
    const wallClock = `
      const { now } = Date;
      globalThis.slept = 0;
      Date.now = () => now() + slept;`;
    await program(
      `
      import os from "node:os";
      const [mine, stop] = [${JSON.stringify(mine)}, new AbortController()];
      const first = await client.lock("${name}", mine);
      const second = client.lock("${name}", { ...mine, signal: stop.signal });
      await first.release();
      const { uptime } = os;
      os.uptime = () => uptime() + 600;
      slept = 600_000;
      stop.abort();
      await second.catch(() => {});`,
      preloading(wallClock),
    );
    assert.ok(await direct.get(name));
  });

  test("a guard that comes late doesn't release a kept lock", async (t) => {
    const name = newName();
    const { client, decided, open } = await delayed(t);
    const first = await direct.lock(name, mine);
    const second = client.lock(name, mine);
    await decided();
    await first.keep(3_600_000);
    open();
    await (await second).release();
    assert.ok((await direct.get(name)).holders[0].done);
  });

  test("the last guard releases once the time to keep is over", async () => {
    const name = newName();
    const outer = await direct.lock(name, mine);
    await (await direct.lock(name, mine)).keep(1_000);
    const kept = performance.now();
    assert.ok(outer.held && (await direct.get(name)));
    await until(() => performance.now() > kept + 1_100);
    await outer.release();
    assert.ok(await isFree(name));
  });

  test("a guard renews its lock beyond the time to keep", async (t) => {
    const [name, link] = [newName(), await proxy(t)];
    const terms = { ...mine, ttl: 8_000 };
    const outer = await new Client(link.url, patient).lock(name, terms);
    await (await direct.lock(name, terms)).keep(14_000);
    const kept = performance.now();
    await until(() => performance.now() > kept + 14_000);
    assert.ok(outer.held && outer.validFor <= 8_000);
    // A renewal that extends nothing must not be due again at once.
    assert.ok(link.requests.length < 30);
    await outer.release();
  });

  test("no guard gets a token that was released meanwhile", async (t) => {
    const name = newName();
    const { client, decided, open } = await delayed(t);
    const token = await direct.acquireAs(name, "me", { ttl: 600_000 });
    const taking = client.lock(name, mine);
    await decided();
    await direct.release(name, token);
    open();
    const lock = await taking;
    assert.notEqual(lock.token, token);
    await lock.release();
  });

  test("a token with the wrong name ends no guard", async () => {
    const lock = await direct.lock(newName(), mine);
    await assert.rejects(direct.release(newName(), lock.token));
    assert.ok(lock.held);
    await direct.release(lock.name, lock.token);
    assert.equal(lock.signal.reason.name, "NotHolderError");
  });

  test("a lost guard doesn't release under another one", async (t) => {
    const name = newName();
    const link = await proxy(t, (request, forward) =>
      request.path.endsWith("/renew") ? never : forward(),
    );
    const client = new Client(link.url, patient);
    const lost = await client.lock(name, { ...mine, ttl: 3_000 });
    await direct.acquireAs(name, "me", { ttl: 600_000 });
    await until(() => !lost.held);
    const other = await client.lock(name, mine);
    await assert.rejects(lost.release(), { name: "NotHolderError" });
    await other.release();
    assert.equal(other.lostReason, null);
  });

  test("the wait for a release can be aborted, and has a limit", async (t) => {
    const [name, stop] = [newName(), new AbortController()];
    let mayRelease = false;
    const link = await proxy(t, async (request, forward) => {
      if (isRelease(request)) await until(() => mayRelease);
      return forward();
    });
    const lock = await new Client(link.url, patient).lock(name, mine);
    const releasing = lock.release();
    const aborted = direct.lock(name, { ...mine, signal: stop.signal });
    stop.abort();
    await assert.rejects(aborted, { name: "AbortError" });
    await assert.rejects(
      new Client(node, { timeout: 50 }).acquireAs(name, "me"),
      { name: "UnavailableError", message: /release/ },
    );
    mayRelease = true;
    await releasing;
  });

  test("a guard that is garbage-collected doesn't count", async () => {
    const name = newName();
    const { stdout } = await program(`
      const take = () => client.lock("${name}", ${JSON.stringify(mine)});
      const outer = await take();
      const signal = await take().then((lock) => lock.signal);
      const collecting = setInterval(gc, 50);
      await new Promise((resolve) => process.on("warning", resolve));
      clearInterval(collecting);
      await outer.release();
      console.log(String(signal.aborted));`);
    assert.equal(stdout, "true\n");
    assert.ok(await isFree(name));
  });
});

describe("a release after other_use", { concurrency: true, ...limit }, () => {
  /** Its first releases get these use numbers, and the next is forwarded. */
  async function refusing(t, numbers) {
    const link = await proxy(t, (request, forward) =>
      isRelease(request) && numbers.length > 0
        ? refusal(forward, 409, {
            code: "other_use",
            use_number: numbers.shift(),
          })
        : forward(),
    );
    const releases = () =>
      link.requests.filter(isRelease).map(({ body }) => JSON.parse(body));
    return { client: new Client(link.url, patient), releases };
  }

  for (const [end, result] of [
    ["done", "done"],
    ["fail", "failed"],
  ]) {
    test(`has the number, and the result ${result}`, async (t) => {
      const { client, releases } = await refusing(t, [7, 0]);
      const terms = { schedule: "0 0 1 1 *", zone: "UTC" };
      const lock = await client.lock(newName(), terms);
      await lock[end]();
      assert.deepEqual(
        releases().map((body) => [body.use_number, body.result]),
        [undefined, 7, 0].map((number) => [number, result]),
      );
    });
  }
});

describe("waiting for a lock", { concurrency: true, ...limit }, () => {
  const wait = (client, name, terms) =>
    assert.rejects(client.lock(name, { wait: 1, ...terms }), {
      name: "HeldError",
    });

  test("each wait for the task's own lock gets a warning", async () => {
    const [name, further] = [newName(), newName()];
    const { client, warnings } = withWarnings(node);
    await direct.withLock(name, { ttl: 600_000, limit: 3, permits: 2 }, () =>
      direct.withLock(newName(), async () => {
        await wait(client, name, { limit: 3, permits: 2 });
        await wait(client, further, { also: [name] });
      }),
    );
    const text = `lockstead: the lock "${name}" is already held by this task, which now waits for itself; give both calls the same owner and terms to nest them`;
    assert.deepEqual(warnings, [text, text]);
  });

  test("a wait for another task's lock gets none", async () => {
    const name = newName();
    const { client, warnings } = withWarnings(node);
    let [isHeld, mayEnd] = [false, false];
    const holding = client.withLock(name, { ttl: 600_000 }, () => {
      isHeld = true;
      return until(() => mayEnd);
    });
    await until(() => isHeld);
    await client.withLock(newName(), () => wait(client, name));
    mayEnd = true;
    await holding;
    assert.deepEqual(warnings, []);
  });

  test("a lock in another cluster is another lock", async (t) => {
    const name = newName();
    const link = await proxy(t, (request) => ({
      status: isAcquire(request) ? 409 : 200,
      headers: { "lockstead-cluster": "another" },
      body: isAcquire(request) ? '{"error":{"code":"held"}}' : "{}",
    }));
    const clients = [withWarnings(link.url), withWarnings(link.url)];
    await direct.withLock(name, mine, async () => {
      await wait(clients[0].client, name);
      await wait(clients[1].client, name, mine);
    });
    assert.deepEqual(
      clients.flatMap(({ warnings }) => warnings),
      [],
    );
    for (const { body } of link.requests.filter(isAcquire)) {
      assert.ok(JSON.parse(body).metadata.pid);
    }
  });
});
