import assert from "node:assert/strict";
import { test } from "node:test";

import { AlreadyDoneError, Client, NotHolderError } from "../index.js";
import {
  direct,
  limit,
  newName,
  pause,
  program,
  proxy,
  recorder,
  refusal,
} from "./support.mjs";

const yearly = { schedule: "@yearly", zone: "UTC" };

test("wrong options of a job are refused before anything is sent", async (t) => {
  const link = await proxy(t);
  for (const [options, message] of [
    [{ schedule: 3 }, /schedule must be a string/],
    [{ ...yearly, at: "03:00" }, /at must be a Date/],
    [{ ...yearly, at: new Date(NaN) }, /at must be a valid Date/],
    [{ ...yearly, owner: "me" }, /with owner/],
    [{ at: new Date() }, /without schedule/],
  ]) {
    await assert.rejects(new Client(link.url).lock("a", options), message);
  }
  assert.equal(link.connections, 0);
});

test("only a job can be done, and it can't be kept", limit, async () => {
  const job = await direct.lock(newName(), yearly);
  await assert.rejects(job.keep(60_000), TypeError);
  await job.done();
  const plain = await direct.lock(newName());
  await assert.rejects(plain.done(), TypeError);
  await plain.release();
});

test(
  "a success is repeated beyond the timeout, until the lease ends",
  limit,
  async (t) => {
    let failures = 3;
    const link = await proxy(t, ({ path }, forward) =>
      path.endsWith("/release") && failures-- > 0 ? { status: 502 } : forward(),
    );
    const client = new Client(link.url, { timeout: 0 });
    const name = newName();
    const fence = await client.withLock(name, yearly, (lock) => lock.fence);
    assert.equal((await direct.getJob(name)).last_success.fence, fence);

    failures = Infinity;
    const lock = await client.lock(newName(), { ...yearly, ttl: 1_000 });
    await assert.rejects(lock.done(), NotHolderError);
    assert.equal(lock.lostReason, "expired");
  },
);

test("a skipped job warns of a schedule that looks wrong", limit, async (t) => {
  const name = newName();
  const warnings = [];
  const logger = { debug() {}, warn: (text) => warnings.push(text) };
  const link = await proxy(t);
  const client = new Client(link.url, { logger });
  // Its period began half an hour ago.
  const minute = (new Date().getUTCMinutes() + 30) % 60;
  const hourly = { schedule: `${minute} * * * *`, zone: "UTC" };
  await client.withLock(name, hourly, () => {});
  for (const [options, expected] of [
    [hourly, /^.*min into its period.*$/],
    [{ ...hourly, at: new Date() }, /^$/],
    [
      { ...yearly, at: new Date("2020-06-01") },
      /^.*last ran with the schedule.*$/,
    ],
  ]) {
    await assert.rejects(client.lock(name, options), AlreadyDoneError);
    assert.match(warnings.splice(0).join("\n"), expected);
  }
});

test("a declared job has a record before its first run", limit, async () => {
  const name = newName();
  const options = { zone: "UTC", overdueAfter: 90_000 };
  const next = await direct.declareJob(name, "@yearly", options);
  assert.match(next.toISOString(), /-01-01T00:00:00/);
  const job = await direct.getJob(name);
  assert.equal(job.last_start.result, "declared");
  assert.equal(new Date(job.overdue_at) - next, 90_000);
});

test("a wrong declaration is refused", limit, async () => {
  for (const [schedule, options, expected] of [
    ["never", {}, { name: "RefusedError", code: "invalid_field" }],
    [undefined, {}, /schedule must be a string/],
    ["@daily", "UTC", /options must be an object/],
    ["@daily", { overdueAfter: "1h" }, /overdueAfter must be a number/],
    ["@daily", { overdueAfter: -1 }, /overdueAfter must be 0 or more/],
    ["@daily", { signal: AbortSignal.abort() }, { name: "AbortError" }],
  ]) {
    const declared = direct.declareJob(newName(), schedule, options);
    await assert.rejects(declared, expected);
  }
});

test("a paused job says why", limit, async () => {
  const name = newName();
  await direct.withLock(name, yearly, () => {});
  await assert.rejects(direct.lock(name, yearly), { paused: undefined });
  await pause(name, "a migration");
  const error = await direct.lock(name, yearly).catch((error) => error);
  assert.ok(error instanceof AlreadyDoneError);
  assert.equal(error.paused, "a migration");
  assert.match(error.message, /paused/);
  assert.doesNotMatch(error.message, /done/);
});

test("a node's warning is logged once for each job", limit, async () => {
  const logger = recorder();
  const odd = { schedule: "*/90 * * * *", zone: "UTC", at: new Date() };
  const elsewhere = (name, work) =>
    program(`const at = new Date(${Number(odd.at)});
      const terms = { ...${JSON.stringify(odd)}, at };
      await client.lock("${name}", terms).then(${work});`);
  const [granted, held, done, declared] = [1, 2, 3, 4].map(newName);
  await elsewhere(held, "() => {}");
  const { stderr } = await elsewhere(done, "(lock) => lock.done()");
  assert.match(stderr, /LocksteadWarning: the job .*90/);
  for (const client of [1, 2].map(() => new Client(undefined, { logger }))) {
    await (await client.lock(granted, odd)).release();
    await assert.rejects(client.lock(held, odd), { code: "held" });
    await assert.rejects(client.lock(done, odd), { code: "already_done" });
    await client.declareJob(declared, odd.schedule, { zone: "UTC" });
  }
  const names = logger.warnings.map((text) => /"(.*?)"/.exec(text)[1]);
  assert.deepEqual(names, [granted, held, done, declared]);
});

test("warnings are escaped, and not remembered for ever", limit, async (t) => {
  const many = Array.from({ length: 1_000 }, (_, index) => `number ${index}`);
  const warnings = ["a\n\x1b[2J", 7, ...many, "a\n\x1b[2J"];
  const link = await proxy(t, ({ path }, forward) =>
    path === "/livez"
      ? forward()
      : refusal(forward, 409, { code: "held", warnings }),
  );
  const logger = recorder();
  await assert.rejects(new Client(link.url, { logger }).lock("a", yearly));
  const expected = String.raw`lockstead: the job "a": a\u{a}\u{1b}[2J`;
  assert.equal(logger.warnings[0], expected);
  assert.deepEqual(logger.warnings.slice(1_001), [expected]);
});

test("work that is returned and not run is no success", limit, async () => {
  function* steps() {}
  async function* asyncSteps() {}
  const works = [() => steps(), async () => asyncSteps(), () => assert.fail];
  if ([].values().map) works.push(() => [1].values().map(assert.fail));
  for (const work of works) {
    const name = newName();
    await assert.rejects(direct.withLock(name, yearly, work), /has not run/);
    const job = await direct.getJob(name);
    assert.ok(job.last_failure && !job.last_success);
    const kept = direct.withLock(name, { keep: 60_000 }, work);
    await assert.rejects(kept, /has not run/);
    // The lock is free, and a plain one records nothing, so any result will do.
    await direct.withLock(name, work);
  }
});

test("a job ends with the last promise that it returns", limit, async () => {
  const name = newName();
  let seen;
  const slow = async () => {
    await direct.get(name);
    seen = await direct.get(name);
  };
  const work = () => [Promise.reject(new Error("one part")), slow()];
  await assert.rejects(direct.withLock(name, yearly, work), /one part/);
  assert.equal(seen.holders.length, 1);
  assert.equal((await direct.getJob(name)).last_success, null);
});

test("a library's own promises are awaited too", limit, async () => {
  const name = newName();
  const query = { then: (_, reject) => reject(new Error("one query")) };
  const work = () => [null, query];
  await assert.rejects(direct.withLock(name, yearly, work), /one query/);
  assert.equal((await direct.getJob(name)).last_success, null);
});
