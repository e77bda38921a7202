// The example for node-cron, with the real library and the cluster at
// LOCKSTEAD_ENDPOINTS.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, test } from "node:test";
import cron from "node-cron";
import { scheduleOnce, toCrontab } from "./examples/node-cron.mjs";
import { Client } from "./index.js";
import {
  direct,
  newName,
  pause,
  program,
  proxy,
  recorder,
  refusal,
} from "./tests/support.mjs";

const timeout = 30_000;

after(() => cron.getTasks().forEach((task) => task.destroy()));

/**
 * Schedules a job for every second, once for each machine. Resolves to what
 * they did in the first second that none of them missed.
 */
function outcomes(name, machines) {
  const logger = { ...console, error() {} };
  const options = { name, distributed: true, logger };
  const bySecond = {};
  return new Promise((resolve) => {
    const note = ({ date, reason = "ran" }) => {
      const seen = (bySecond[date.toISOString()] ??= []);
      if (seen.push(reason) === machines) resolve(seen.sort());
    };
    for (let machine = 0; machine < machines; machine++) {
      cron.schedule("* * * * * *", note, options).on("execution:skipped", note);
    }
  });
}

test("a job that three machines schedule runs once", { timeout }, async () => {
  const seen = await outcomes(randomUUID(), 3);
  assert.deepEqual(seen, ["not-elected", "not-elected", "ran"]);
});

test("a refusal skips the job and is reported", { timeout }, async () => {
  const tooLong = "x".repeat(2_000);
  assert.deepEqual(await outcomes(tooLong, 1), ["coordinator-error"]);
});

test("a machine takes over a failed run, once", { timeout }, async () => {
  const logger = { ...console, error() {} };
  const options = {
    name: newName(),
    timezone: "Asia/Tokyo",
    wait: timeout,
    logger,
  };
  let runs = 0;
  const work = async () => {
    assert.ok(++runs > 1, "the first run fails");
    const { holders } = await direct.get(options.name);
    assert.equal(holders[0].metadata.standby, "true");
  };
  const tasks = [1, 2, 3].map(() => scheduleOnce("@yearly", work, options));
  const ends = await Promise.allSettled(tasks.map((task) => task.execute()));
  assert.deepEqual(ends.map((end) => end.status).sort(), [
    "fulfilled",
    "fulfilled",
    "rejected",
  ]);
  assert.equal(runs, 2);
  assert.match((await direct.getJob(options.name)).done_period, /-12-31T15:00/);
});

test("a run of an earlier period is reported", { timeout }, async () => {
  const options = { name: newName(), logger: { ...console, error() {} } };
  const hung = await direct.lock(options.name, {
    schedule: "@yearly",
    at: new Date("2020-06-01"),
  });
  const task = scheduleOnce("@yearly", assert.fail, options);
  await assert.rejects(task.execute(), /earlier period/);
  await hung.release();
});

test(
  "the cluster finds the periods that node-cron runs",
  { timeout },
  async () => {
    assert.equal(toCrontab("0 3 * * *"), "0 3 * * *");
    assert.throws(() => toCrontab("0 3 L-2 * *"), RangeError);
    for (const expression of [
      "0 3 13 * Friday",
      "0 3 1-7 * 1",
      "0 3 */2 * 1",
      "0 22-2/2 ? November-February sat-mon",
      "1-59/2 1-58 3 * * 7",
      "*/20 */90 3 * * *",
      "0 3 1,L * *",
      "0 3 15W * *",
      "0 3 LW * *",
      "0 3 * * 5L",
      "0 3 8-31 * 2#2,3",
      "@weekly",
    ]) {
      const zone = "Asia/Tokyo";
      const task = cron.createTask(expression, () => {}, { timezone: zone });
      const lock = await direct.lock(newName(), {
        schedule: toCrontab(expression),
        zone,
      });
      await lock.release();
      assert.ok(task.match(lock.period), expression);
      assert.ok(task.match(lock.nextPeriod), expression);
    }
  },
);

/** A logger whose `next` resolves to its first line of that level. */
function listener(level) {
  const logger = { info() {}, warn() {}, error() {}, debug() {} };
  const next = new Promise((resolve) => (logger[level] = resolve));
  return { logger, next };
}

test("a job is declared as it is scheduled", { timeout }, async () => {
  const { logger, next } = listener("info");
  const name = newName();
  const options = {
    name,
    timezone: "Asia/Tokyo",
    overdueAfter: 90_000,
    logger,
  };
  scheduleOnce("@yearly", assert.fail, options);
  assert.match(await next, /runs first at \d+-12-31T15:00.*Asia\/Tokyo/);
  assert.equal((await direct.getJob(name)).overdue_after_ms, 90_000);
});

test("a paused job is skipped with a warning", { timeout }, async () => {
  const { logger, next } = listener("warn");
  const name = newName();
  await direct.declareJob(name, "0 0 1 1 *", { zone: "UTC" });
  await pause(name, "a migration");
  const options = { name, timezone: "UTC", logger };
  await scheduleOnce("@yearly", assert.fail, options).execute();
  assert.match(await next, /paused.*a migration/);
});

test("a skip for other zone data gets a warning", { timeout }, async (t) => {
  // To the nodes, the task's zone is an hour behind.
  const zone = "Asia/Shanghai";
  const { withLock } = Client.prototype;
  t.mock.method(Client.prototype, "declareJob", async () => new Date());
  t.mock.method(Client.prototype, "withLock", (name, terms, work) =>
    withLock.call(direct, name, { ...terms, zone }, work),
  );
  const logger = { ...listener("error").logger, ...recorder() };
  const options = { name: newName(), timezone: "Asia/Tokyo", logger };
  const task = scheduleOnce("0 3 * * *", () => "ran", options);
  // The tasks of other tests must not see the clock jump.
  cron.getTasks().forEach((each) => each.stop());
  t.mock.timers.enable({ apis: ["Date"] });
  const runAt = (time) => {
    t.mock.timers.setTime(Date.parse(time));
    return task.execute();
  };
  assert.equal(await runAt("2024-07-01T03:00+08:00"), "ran");
  assert.equal(await runAt("2024-07-02T02:50+09:00"), undefined);
  assert.deepEqual(logger.warnings, []);
  assert.equal(await runAt("2024-07-02T03:00+09:00"), undefined);
  assert.match(logger.warnings.join(), /zone data/);
});

test("a generator is no success", { timeout }, async () => {
  const options = { name: newName(), logger: listener("error").logger };
  const task = scheduleOnce("@yearly", function* () {}, options);
  await assert.rejects(task.execute(), /has not run/);
  assert.equal((await direct.getJob(options.name)).last_success, null);
});

test("two jobs can't have one name", { timeout }, async () => {
  const options = { name: newName(), logger: listener("error").logger };
  const [one, other] = [() => {}, () => {}];
  const first = scheduleOnce("@yearly", one, options);
  assert.throws(() => scheduleOnce("@yearly", other, options), /two jobs/);
  assert.throws(() => scheduleOnce("@monthly", one, options), /two jobs/);
  first.stop();
  const second = scheduleOnce("@yearly", other, options);
  first.start();
  await assert.rejects(second.execute(), /two jobs/);
  first.destroy();
  await second.execute();
});

test("two distributed tasks of one name warn", { timeout }, async (t) => {
  const name = randomUUID();
  const warn = t.mock.method(console, "warn", () => {});
  await outcomes(name, 2);
  const lines = warn.mock.calls.map((call) => call.arguments[0]);
  assert.ok(lines.some((line) => line.includes(name)));
});

/**
 * Schedules a job in a process of its own, and resolves to the lines that it has
 * logged. The process ends when the job is declared, or when nothing is left to do.
 */
async function declaration(link, options = {}) {
  const example = new URL("examples/node-cron.mjs", import.meta.url);
  const code = `
    import cron from "node-cron";
    import { scheduleOnce } from ${JSON.stringify(example)};
    cron.getTasks().forEach((task) => task.destroy());
    const { isRetried, ...options } = ${JSON.stringify(options)};
    const logger = {
      info: (line) => (console.log("info", line), task.destroy()),
      warn: (line) => console.log("warn", line),
    };
    const task = scheduleOnce("@yearly", () => {}, {
      name: "${newName()}", logger, unref: !isRetried, ...options,
    });`;
  const { stdout } = await program(code, { LOCKSTEAD_ENDPOINTS: link.url });
  return stdout;
}

test("a refused declaration warns", { timeout }, async (t) => {
  const link = await proxy(t, ({ body }, forward) =>
    body ? refusal(forward, 409, { code: "other_zone" }) : forward(),
  );
  assert.match(await declaration(link, {}), /^warn .*can't be declared.*\n$/);
});

test(
  "a declaration is repeated until a node answers",
  { timeout: 2 * timeout },
  async (t) => {
    // The outage outlasts the timeout of the client's first call.
    let end;
    const link = await proxy(t, (_, forward) => {
      end ??= performance.now() + 11_000;
      return performance.now() < end ? { status: 502 } : forward();
    });
    const lines = await declaration(link, { isRetried: true });
    assert.match(lines, /^warn .*not declared yet.*\ninfo .*runs first.*\n$/);
  },
);
