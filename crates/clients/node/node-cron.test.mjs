// The example for node-cron, with the real library and the cluster at
// LOCKSTEAD_ENDPOINTS.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, test } from "node:test";
import cron from "node-cron";
import "./examples/node-cron.mjs";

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
