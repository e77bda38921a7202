import assert from "node:assert/strict";
import { createRequire } from "node:module";
import os from "node:os";
import { describe, test } from "node:test";

import { direct, limit, newName, preloading, program } from "./support.mjs";

const require = createRequire(import.meta.url);
const onLinux = { skip: process.platform !== "linux", ...limit };
const HOUR = 3_600_000;

/** Loads a new copy of the clock on a machine whose time the test moves. */
function fakeMachine(t) {
  const machine = { running: 0.5, slept: 0, wallLead: 1e12, reads: 0 };
  t.mock.method(performance, "now", () => machine.running);
  t.mock.method(Date, "now", () =>
    Math.floor(machine.running + machine.slept + machine.wallLead),
  );
  t.mock.method(os, "uptime", () => {
    machine.reads += 1;
    return Math.floor((HOUR + machine.running + machine.slept) / 10) / 100;
  });
  delete require.cache[require.resolve("../platform/builtins.js")];
  delete require.cache[require.resolve("../platform/clock.js")];
  const { now } = require("../platform/clock.js");
  const start = now();
  /** Checks the time since the start. The uptime counts in steps of 10 ms. */
  const shows = (expected) => {
    const passed = now() - start;
    assert.ok(Math.abs(passed - expected) < 12, `${passed}, not ${expected}`);
  };
  return Object.assign(machine, { shows });
}

describe("the clock", onLinux, () => {
  test("reads the uptime ten times a second", (t) => {
    const machine = fakeMachine(t);
    for (let step = 1; step < 4_000; step++) {
      machine.running += 0.25;
      machine.shows(step / 4);
    }
    assert.equal(machine.reads, 10);
  });

  test("counts a suspend at once", (t) => {
    const machine = fakeMachine(t);
    machine.slept += HOUR;
    machine.shows(HOUR);
  });

  test("adds up short suspends", (t) => {
    const machine = fakeMachine(t);
    for (let step = 1; step <= 2_000; step++) {
      machine.slept += 0.5;
      machine.shows(step / 2);
    }
  });

  test("ignores a wall clock that is stepped or slewed", (t) => {
    const machine = fakeMachine(t);
    for (const step of [HOUR, -2 * HOUR, ...Array(1_000).fill(0.5)]) {
      machine.wallLead += step;
      machine.shows(0);
    }
  });

  test("counts a suspend at once if the wall clock went back", (t) => {
    const machine = fakeMachine(t);
    machine.slept += HOUR;
    machine.wallLead -= 2 * HOUR;
    machine.shows(HOUR);
  });

  test("counts a suspend that the wall clock hides after 100 ms", (t) => {
    const machine = fakeMachine(t);
    machine.slept += HOUR;
    machine.wallLead -= HOUR;
    machine.running += 100;
    machine.shows(HOUR + 100);
  });
});

describe("a lock", onLinux, () => {
  test("is not held after a suspend that the wall clock hides", async () => {
    const { stdout } = await program(`
      import os from "node:os";
      const lock = await client.lock("${newName()}");
      const { uptime } = os;
      const before = lock.held;
      os.uptime = () => uptime() + 600;
      console.log(before + " " + lock.held + " " + lock.lostReason);`);
    assert.equal(stdout, "true false expired\n");
  });

  test("doesn't read the uptime while no time passes", async () => {
    const [running, wall] = [performance.now(), Date.now()];
    const frozen = `Date.now = () => ${wall}; performance.now = () => ${running};`;
    const { stdout } = await program(
      `import os from "node:os";
      const { uptime } = os;
      let reads = 0;
      os.uptime = () => (reads++, uptime());
      for (let count = 0; count < 20; count++)
        await client.withLock("${newName()}", { wait: 1_000 }, () => {});
      console.log(String(reads));`,
      preloading(frozen),
    );
    assert.equal(stdout, "1\n");
  });

  test("neither calls nor follows a fake Date.now", async (t) => {
    const fake = t.mock.method(Date, "now", () => 2e12);
    const held = await direct.withLock(newName(), (lock) => lock.held);
    const callers = fake.mock.calls.map(({ stack }) => stack.stack);
    assert.ok(held);
    assert.doesNotMatch(callers.join(), /clock\.js/);
  });
});
