// Watches against scripted servers. These tests need no cluster.

import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import { test } from "node:test";

import { Client } from "../index.js";

const limit = { timeout: 30_000 };
const STATE = 'event: state\ndata: {"holds":[]}\nid: 1\n\n';

/** Serves one response after the other, and then the last again. */
async function script(t, ...responses) {
  const asked = [];
  const server = http.createServer((request, response) => {
    asked.push(request.url);
    response.setHeader("lockstead-cluster", "ours");
    responses[Math.min(asked.length, responses.length) - 1](response);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return { url: `http://127.0.0.1:${server.address().port}`, asked };
}

function begin(response) {
  return response.writeHead(200, { "content-type": "text/event-stream" });
}

/** Sends each chunk on its own. */
function streams(...chunks) {
  return async (response) => {
    begin(response);
    for (const chunk of chunks) {
      await new Promise((sent) => response.write(chunk, sent));
      await new Promise(setImmediate);
    }
    response.end();
  };
}

function refuses(status, code) {
  const body = JSON.stringify({ error: { code, message: "no" } });
  return (response) => response.writeHead(status).end(body);
}

/** The events of a watch, and the error that ends it. */
async function untilError(watch) {
  const events = [];
  try {
    for await (const event of watch) events.push(event);
  } catch (error) {
    return { events, error };
  }
}

test("a watch reads any chunks and skips the unknown", limit, async (t) => {
  const text =
    `${STATE}: alive\nid: 2\n\nevent: new\ndata: ?\nid: 3\n\n` +
    'event:ended\r\ndata: {"name":"é\u2028x",\r\ndata: "fence":7,"why":"new"}\r\nid: 4\r\n\r\n';
  const bytes = Array.from(Buffer.from(text), (byte) => Buffer.of(byte));
  const { url } = await script(t, streams(...bytes), refuses(403, "forbidden"));
  const { events, error } = await untilError(new Client(url).watch("a"));
  const hold = { name: "é\u2028x", fence: 7, why: "new" };
  assert.deepEqual(events, [
    { type: "state", id: "1", holds: [] },
    { type: "ended", id: "4", hold },
  ]);
  assert.equal(error.code, "forbidden");
});

test("a watch resumes after the last whole block", limit, async (t) => {
  const cut = 'event: held\ndata: {"name":"a","fence":1}\nid: 3\n';
  const { url, asked } = await script(
    t,
    streams(STATE, ": alive\nid: 2\n\n", cut),
    refuses(429, "overloaded"),
    streams("event: held\ndata: {}\nid: 4\n\n"),
    streams("event: end\ndata: {}\n\n", STATE),
    refuses(401, "unauthenticated"),
  );
  const logger = { debug() {}, warn: t.mock.fn() };
  const options = { renewals: true, after: "0" };
  const watch = new Client(url, { logger }).watchPrefix("", options);
  const { events } = await untilError(watch);
  assert.equal(events.length, 1);
  assert.equal(asked[4], "/v1/locks/watch?prefix=&renewals=true&after=2");
  assert.equal(logger.warn.mock.callCount(), 1);
});

test("a watch reports each outage once, if asked", limit, async (t) => {
  const responses = [
    refuses(503, "no_leader"),
    streams(STATE, ": alive\nid: 2\n\n"),
    // A plain move.
    streams(": alive\n\n"),
    streams("event: state\n"),
    refuses(503, "no_leader"),
    streams(STATE.replace("id: 1", "id: 3")),
    refuses(503, "no_leader"),
    streams(": alive\n\n"),
    refuses(403, "forbidden"),
  ];
  const watch = async (options) => {
    const { url } = await script(t, ...responses);
    return (await untilError(new Client(url).watch("a", options))).events;
  };
  const inWords = (events) => events.map(({ type, id }) => `${type} ${id}`);
  const events = await watch({ outages: true });
  assert.deepEqual(inWords(events), [
    "state 1",
    "disconnected 1",
    "reconnected 1",
    "state 3",
    "disconnected 3",
    "reconnected 3",
  ]);
  assert.match(events[4].message, /^http:.*: no$/);
  assert.deepEqual(inWords(await watch()), ["state 1", "state 3"]);
});

test("a watch closes its connection when it is stopped", limit, async (t) => {
  let closed;
  const { url } = await script(t, (response) => {
    closed = once(response, "close");
    begin(response).write(STATE + STATE);
  });
  const client = new Client(url);
  for await (const event of client.watch("a")) if (event) break;
  await closed;
  // With an event left to read, and while it waits for one.
  for (const taken of [1, 2]) {
    const stop = new AbortController();
    const watch = client.watch("a", { signal: stop.signal });
    for (let count = 0; count < taken; count++) await watch.next();
    const waiting = taken === 2 ? untilError(watch) : undefined;
    await new Promise(setImmediate);
    stop.abort();
    await closed;
    const ended = await (waiting ?? untilError(watch));
    assert.deepEqual(ended, { events: [], error: stop.signal.reason });
  }
});

test("a watch passes a node that hangs", limit, async (t) => {
  const { url } = await script(t, () => {}, streams(STATE));
  const watch = new Client(url, { timeout: 5_000 }).watch("a");
  assert.equal((await watch.next()).value.type, "state");
  await watch.return();
});

test("a watch says why it fails", limit, async (t) => {
  const endless = streams(...Array(129).fill(Buffer.alloc(1 << 20, "x")));
  for (const [response, name, message] of [
    [refuses(404, "not_found"), "RefusedError", /check the paths/],
    [refuses(200, "page"), "UnavailableError", /not from a Lockstead node/],
    [endless, "UnavailableError", /longer than 128 MiB/],
  ]) {
    const { url, asked } = await script(t, response);
    const watch = new Client(url, { timeout: 100 }).watch("a");
    await assert.rejects(watch.next(), { name, message });
    assert.ok(asked.length <= 4);
  }
});

test("a watch checks its arguments at once", async (t) => {
  const client = new Client((await script(t)).url);
  assert.throws(() => client.watch(), /name must be a string/);
  assert.throws(() => client.watch(""), /name is empty/);
  assert.throws(() => client.watchPrefix(), /prefix must be a string/);
  assert.throws(() => client.watch("a", { after: 1 }), /after must be/);
  assert.throws(() => client.watch("a", { renewals: 1 }), /renewals must be/);
  assert.throws(() => client.watch("a", { outages: 1 }), /outages must be/);
  assert.throws(() => client.watch("a", { signal: 1 }), /signal must be/);
});
