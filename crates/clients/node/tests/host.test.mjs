import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { getEventListeners } from "node:events";
import { describe, test } from "node:test";

import { Client } from "../index.js";
import { limit, newName, until } from "./support.mjs";

describe("inside a server", limit, () => {
  test("calls with one signal share a listener, and leave none", async () => {
    const client = new Client();
    const held = await client.lock(newName());
    const stop = new AbortController();
    const { signal } = stop;
    const calls = Array.from({ length: 11 }, () =>
      assert.rejects(client.lock(held.name, { wait: 600_000, signal }), {
        name: "AbortError",
      }),
    );
    await until(
      async () => (await client.get(held.name)).waiters.length === 11,
    );
    const listeners = getEventListeners(signal, "abort").length;
    stop.abort();
    await Promise.all(calls);
    assert.equal(listeners, 1);
    assert.deepEqual(getEventListeners(signal, "abort"), []);
  });

  test("renewals belong to the trace of no request", async (t) => {
    const trace = new AsyncLocalStorage();
    const traces = {};
    const note = ({ request }) => (traces[request.path] = trace.getStore());
    subscribe("http.client.request.start", note);
    t.after(() => unsubscribe("http.client.request.start", note));
    const client = new Client();
    const lock = await trace.run("a request", () =>
      client.lock(newName(), { ttl: 8_000 }),
    );
    await until(() => "/v1/locks/renew" in traces);
    await lock.release();
    assert.equal(traces["/v1/locks/acquire"], "a request");
    assert.equal(traces["/v1/locks/renew"], undefined);
  });
});
