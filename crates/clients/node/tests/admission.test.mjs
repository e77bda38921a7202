import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { Admission, AdmissionEntry } from "../admission/admission.js";
import { Client } from "../index.js";
import { AdmissionLimit } from "../admission/limit.js";
import { limit, newName, proxy, until } from "./support.mjs";

const FIRST_LIMIT = 64;
const queued = { hasQueue: true };
const quiet = { hasQueue: false };

/** @param {Admission} admission */
function fill(admission) {
  return Array.from(
    { length: FIRST_LIMIT },
    () => new AdmissionEntry(admission),
  );
}

describe("the limit", () => {
  test("one pause halves it once, and a quiet client gets it back", () => {
    const adapted = new AdmissionLimit();
    adapted.noteAnswer(0, 1, quiet);
    for (let i = 0; i < FIRST_LIMIT; i++)
      adapted.noteAnswer(1_000, 5_000, queued);
    assert.equal(adapted.size, FIRST_LIMIT / 2);
    for (let i = 0; i < 1_000; i++) adapted.noteAnswer(5_000, 5_001, quiet);
    assert.equal(adapted.size, FIRST_LIMIT);
  });

  test("a slow disk is no overload, but an old grant excuses little", () => {
    const adapted = new AdmissionLimit();
    adapted.noteAnswer(0, 1, quiet);
    adapted.noteGrant({ ttl_ms: 30_000, expires_in_ms: 29_700 });
    adapted.noteAnswer(1_000, 1_950, queued);
    assert.ok(adapted.size > FIRST_LIMIT);
    adapted.noteGrant({ ttl_ms: 30_000, expires_in_ms: 20_000 });
    adapted.noteAnswer(2_000, 4_000, queued);
    assert.ok(adapted.size < FIRST_LIMIT);
  });

  test("it grows on a long link while callers are queued", () => {
    const adapted = new AdmissionLimit();
    for (let i = 0; i < 10_000; i++) adapted.noteAnswer(i, i + 300, queued);
    assert.equal(adapted.size, 2_048);
  });
});

describe("admission", { concurrency: true, ...limit }, () => {
  test("callers get places in order, and an aborted one takes none", async () => {
    const admission = new Admission();
    const [first] = fill(admission);
    const stop = new AbortController();
    const order = [];
    const callers = [undefined, stop.signal, undefined].map(
      async (signal, number) => {
        const entry = new AdmissionEntry(admission);
        await entry.queue(Infinity, signal).catch(() => {});
        order.push(number);
        entry.close();
      },
    );
    stop.abort();
    await callers[1];
    first.beginWait();
    await Promise.all(callers);
    assert.deepEqual(order, [1, 0, 2]);
  });

  test("an abort at the moment of admission leaks no place", async () => {
    const admission = new Admission();
    const [first] = fill(admission);
    const stop = new AbortController();
    const entry = new AdmissionEntry(admission);
    const admitted = entry.queue(Infinity, stop.signal);
    first.close();
    stop.abort();
    await assert.rejects(admitted, { name: "AbortError" });
    entry.close();
    assert.ok(new AdmissionEntry(admission).hasPlace);
  });

  test("a caller that is turned away learns of the trouble", async () => {
    const admission = new Admission();
    fill(admission)[0].noteTrouble("a node: connection refused");
    await assert.rejects(new AdmissionEntry(admission).queue(0), {
      name: "UnavailableError",
      message: /nothing was sent.*connection refused/,
    });
  });

  test("releases queue while the cluster is silent, and none is lost", async (t) => {
    let resume;
    const resumed = new Promise((resolve) => (resume = resolve));
    const link = await proxy(t, async ({ path }, forward) => {
      if (path.endsWith("/release")) await resumed;
      return forward();
    });
    const client = new Client(link.url, { timeout: 100_000 });
    const locks = [];
    while (locks.length < 2 * FIRST_LIMIT + 10)
      locks.push(await client.lock(newName(), { ttl: 600_000 }));
    const released = Promise.all(locks.map((lock) => lock.release()));
    const sent = () =>
      link.requests.flatMap(({ path, body }) =>
        path.endsWith("/release") ? [body] : [],
      );
    await until(() => sent().length > new Set(sent()).size);
    const underWay = new Set(sent()).size;
    resume();
    await released;
    assert.ok(underWay <= 2 * FIRST_LIMIT, `${underWay} were under way`);
  });
});
