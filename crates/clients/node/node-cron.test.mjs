// The example for node-cron, with the real library and the cluster at
// LOCKSTEAD_ENDPOINTS.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, test } from "node:test";
import cron from "node-cron";
import { scheduleOnce, toCrontab } from "./examples/node-cron.mjs";
import { direct, newName } from "./tests/support.mjs";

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
  const work = () => assert.ok(++runs > 1, "the first run fails");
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
