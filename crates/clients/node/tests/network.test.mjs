import assert from "node:assert/strict";
import { once } from "node:events";
import net from "node:net";
import { pipeline } from "node:stream";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { Client } from "../index.js";
import {
  direct,
  limit,
  never,
  newName,
  node,
  program,
  proxy,
  recorder,
  refusal,
  until,
} from "./support.mjs";

const isAcquire = ({ path }) => path.endsWith("/acquire");
const patient = { timeout: 60_000 };
const naming = (leader) => async (_, forward) => {
  const response = await forward();
  response.headers["lockstead-leader"] = leader;
  return response;
};

describe("behind a proxy", { concurrency: true, ...limit }, () => {
  test("only a node's whole answer decides", async (t) => {
    const spoilers = [
      (real) => ({ ...real, body: real.body.slice(0, 40), isCut: true }),
      (real) => ({ ...real, body: '{"token":7}' }),
      (real) => ({ ...real, headers: {} }),
      () => ({ status: 403, body: '{"error":{"code":"forbidden"}}' }),
      () => ({ status: 302, headers: { location: "/login" } }),
    ];
    const link = await proxy(t, async (request, forward) => {
      const spoil = isAcquire(request) && spoilers.shift();
      return spoil ? spoil(await forward()) : forward();
    });
    await new Client(link.url, patient).withLock(newName(), () => {});
    const bodies = link.requests.filter(isAcquire).map(({ body }) => body);
    assert.ok(bodies.length >= 6);
    assert.equal(new Set(bodies).size, 1);
  });

  test("a slow try is heard out", async (t) => {
    const link = await proxy(t, (_, forward) =>
      sleep(1_200).then(() => forward()),
    );
    const client = new Client(link.url, { timeout: 0 });
    assert.ok(await client.acquire(newName(), { wait: 0 }));
  });

  test("a 408 that a blocked event loop has caused fails no call", async (t) => {
    const { hostname, port } = new URL((await proxy(t)).url);
    let connections = 0;
    const server = net.createServer((socket) => {
      if (++connections > 1)
        return pipeline(socket, net.connect(port, hostname), socket, () => {});
      // This is how haproxy ends a connection on which no request comes.
      socket.on("error", () => {}).resume();
      socket.end("HTTP/1.1 408 Time-out\r\ncontent-length: 0\r\n\r\n");
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    t.after(() => server.close());
    const { stdout } = await program(`
      const url = "http://127.0.0.1:${server.address().port}";
      const asked = new Client(url, { timeout: 5_000 }).get("${newName()}");
      await new Promise(process.nextTick);
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 6_500);
      console.log((await asked) ?? "free");
    `);
    assert.equal(stdout, "free\n");
  });

  test("a silent try gets a second one", async (t) => {
    let tries = 0;
    const link = await proxy(t, async (request, forward) => {
      const response = await forward();
      return request.path.endsWith("/release") && ++tries === 1
        ? never
        : response;
    });
    const lock = await new Client(link.url, patient).lock(newName());
    await lock.release();
    assert.equal(lock.lostReason, null);
  });

  test("a release that both tries find too late is an error", async (t) => {
    const releases = () => link.requests.filter(({ body }) => body);
    const link = await proxy(t, async ({ body }, forward) => {
      const isFirst = body && releases().length === 1;
      if (isFirst) await until(() => releases().length > 1);
      else if (body) await until(() => link.hasAnswered);
      const response = await forward();
      link.hasAnswered ||= isFirst;
      return response;
    });
    const release = new Client(link.url, patient).release(
      newName(),
      "0".repeat(32),
    );
    await assert.rejects(release, { name: "NotHolderError" });
  });

  test("a stranger at the leader's address gets no secret", async (t) => {
    const stranger = await proxy(t, () => ({ status: 404 }));
    const link = await proxy(t, (request, forward) =>
      isAcquire(request) && stranger.requests.length === 0
        ? { status: 502 }
        : naming(stranger.url)(request, forward),
    );
    await new Client(link.url, patient).withLock(newName(), () => {});
    assert.ok(stranger.requests.every(({ path }) => path === "/livez"));
  });

  test("the leader's address is used once the endpoint is gone", async (t) => {
    const leader = await proxy(t);
    const link = await proxy(t, naming(leader.url));
    const lock = await new Client(link.url, patient).lock(newName());
    link.close();
    await lock.release();
    assert.equal(leader.requests[0].path, "/livez");
  });

  test("an abort leaves no lock whose answer is on its way", async (t) => {
    const [name, stop] = [newName(), new AbortController()];
    const link = await proxy(t, async (request, forward) => {
      const response = await forward();
      if (!isAcquire(request) || stop.signal.aborted) return response;
      stop.abort();
      return never;
    });
    const options = { ttl: 600_000, signal: stop.signal };
    await assert.rejects(new Client(link.url, patient).lock(name, options), {
      name: "AbortError",
    });
    await until(async () => !(await direct.get(name)));
  });

  test("an abort leaves the lock of an owner", async (t) => {
    const [name, stop] = [newName(), new AbortController()];
    const [ttl, { signal }] = [600_000, stop];
    let token;
    const link = await proxy(t, async (request, forward) => {
      const response = await forward();
      if (!isAcquire(request) || signal.aborted) return response;
      token = await direct.acquireAs(name, "me", { ttl });
      stop.abort();
      return never;
    });
    const client = new Client(link.url, patient);
    await assert.rejects(client.acquireAs(name, "me", { ttl, signal }));
    await client.renew(name, token);
    assert.equal(link.requests.filter(isAcquire).length, 1);
  });

  test("work that outlasts its keep needs no release", async (t) => {
    let releases = 0;
    const link = await proxy(t, ({ path }, forward) =>
      path.endsWith("/release") && ++releases === 1
        ? refusal(forward, 503, { code: "no_leader" })
        : forward(),
    );
    const [name, logger] = [newName(), recorder()];
    const client = new Client(link.url, { timeout: 0, logger });
    const options = { ttl: 600_000, keep: 1 };
    assert.equal(await client.withLock(name, options, () => "ran"), "ran");
    assert.match(logger.warnings.join(), /not released yet/);
    await until(async () => !(await direct.get(name)));
  });

  test("a lost lock says why, and the log has no secret", async (t) => {
    const link = await proxy(t, ({ path, body }, forward) => {
      const echo = JSON.stringify({ error: { code: "bad", message: body } });
      return path.endsWith("/renew") ? { status: 502, body: echo } : forward();
    });
    const lines = [];
    const write = (line) => lines.push(line);
    const logger = { debug: write, warn: write };
    const client = new Client(link.url, { ...patient, logger });
    const lock = await client.lock(newName(), { ttl: 4_000 });
    await until(() => lock.signal.aborted);
    assert.equal(lock.lostReason, "expired");
    assert.match(lock.signal.reason.message, /expired.*502/);
    assert.match(lines.join(), /renewals are failing.*is lost/);
    assert.ok(!lines.join().includes(lock.token));
  });

  test("a broken lock says so", async () => {
    const lock = await new Client(node, patient).lock(newName());
    await direct.breakLock(lock.name, lock.fence, "test");
    await assert.rejects(lock.release(), /broken/);
    assert.equal(lock.lostReason, "not_holder");
  });

  test("the reason for a loss is whole, and on one line", async (t) => {
    const long = "x".repeat(300);
    const error = { code: "not_holder", message: `${long}\nmore` };
    const link = await proxy(t, ({ path }, forward) =>
      path.endsWith("/release") ? refusal(forward, 409, error) : forward(),
    );
    const lock = await new Client(link.url, patient).lock(newName());
    await assert.rejects(lock.release(), new RegExp(`${long}\\?more`));
  });

  test("stuck renewals don't starve another one", async (t) => {
    const name = newName();
    const isRenewal = ({ path }) => path.endsWith("/renew");
    const link = await proxy(t, (request, forward) => {
      if (request.path.endsWith("/batch")) return { status: 404 };
      const isStuck = isRenewal(request) && !request.body.includes(name);
      return isStuck ? never : forward();
    });
    const client = new Client(link.url, patient);
    const take = (name) => client.lock(name, { ttl: 10_000 });
    const stuck = await Promise.all(
      Array.from({ length: 20 }, newName).map(take),
    );
    const lock = await take(name);
    const renewals = () => link.requests.filter(isRenewal);
    await until(() => renewals().some(({ body }) => body.includes(name)));
    assert.ok(lock.held);
    await Promise.allSettled([lock, ...stuck].map((one) => one.release()));
  });
});
