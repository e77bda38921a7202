// Measures the time from the start of a navigation until each view of 10,000 jobs is painted, in a new tab. First all
// jobs are well, and then thousands are in trouble.
//
//   python3 -m tests.bench page

import assert from "node:assert/strict";

import { launchBrowser, newContext } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";

const RUNS = 5;
const JOBS = 10_000;
const DAY_MS = 86_400_000;
/** The search finds the last job, so the node has to scan all others first. */
const VIEWS = [
  "overview",
  "jobs",
  ...["overdue", "failed", "lock_paused", "running", "paused", "ok"].map(
    (state) => `jobs?state=${state}`,
  ),
  `jobs?q=${nameOf(JOBS - 1).slice(1)}`,
  `job?name=${nameOf(JOBS - 1)}`,
];

const browser = await launchBrowser();
// A new window keeps the browser busy for a while, so it opens before the measurement.
const context = await newContext(browser);
await context.newPage();

for (const fill of [fillWell, fillWithTrouble]) {
  const cluster = await Cluster.start();
  await fill(cluster);
  const { counts, totals } = await cluster.call("/v1/jobs?failed=true&limit=1");
  console.log(
    `${JOBS} jobs, ${counts.overdue} overdue, ${totals.failed} failed:`,
  );
  for (const view of VIEWS) {
    const times = [];
    while (times.length < RUNS)
      times.push(await paintedMs(`${cluster.url()}/ui#/${view}`));
    console.log(`  ${view}: painted after ${times.join(", ")} ms`);
  }
  await cluster.stop();
}
await browser.close();

function nameOf(index) {
  return `customers/${String(index).padStart(4, "0")}/export`;
}

function fillWell(cluster) {
  return runAll(cluster, () => ({ result: "done" }));
}

/** Of ten jobs, two have failed, two are overdue, one is both, and one runs. A few are paused, or their locks. */
async function fillWithTrouble(cluster) {
  const at = new Date(Date.now() - 3 * DAY_MS).toISOString();
  const [done, failed] = [{ result: "done" }, { result: "failed" }];
  const runs = [
    failed,
    failed,
    { ...done, at },
    { ...done, at },
    { ...failed, at },
    {},
  ];
  await runAll(cluster, (index) => runs[index % 10] ?? done);
  for (let index = 7; index < JOBS; index += 100) {
    const pause = (kind, name) =>
      cluster.call(`/v1/admin/${kind}/pause`, { name, reason: "audit" });
    await Promise.all([
      pause("jobs", nameOf(index)),
      pause("locks", nameOf(index + 1)),
    ]);
  }
}

/** Runs each job once, with the `at` and the `result` that `runOf` gives. A run without a result goes on. */
async function runAll(cluster, runOf) {
  const runs = Array.from({ length: JOBS }, (_, index) => runOf(index));
  const holds = await cluster.batch(
    "acquire",
    runs.map(({ at }, index) => ({
      name: nameOf(index),
      ttl_ms: 3_600_000,
      // The schedules differ, so that the node can't reuse the search of one for all.
      schedule: `${index % 60} ${index % 23} * * *`,
      at,
      metadata: { host: `cron-${index % 100}` },
    })),
  );
  const releases = holds.map(({ name, token }, index) => ({
    name,
    token,
    result: runs[index].result,
  }));
  await cluster.batch(
    "release",
    releases.filter(({ result }) => result),
  );
}

/** Fails if the view says that something could not be loaded. */
async function paintedMs(url) {
  const page = await context.newPage();
  await page.addInitScript(() => {
    window.painted = new Promise((resolve) => {
      // Each of these views has tiles. A timer that is set in an animation frame runs after that frame is painted.
      const check = () =>
        document.querySelector(".tiles")
          ? setTimeout(() => resolve(performance.now()))
          : requestAnimationFrame(check);
      requestAnimationFrame(check);
    });
  });
  await page.goto(url);
  await page.locator(".tiles").waitFor();
  const ms = await page.evaluate(() => window.painted);
  assert.doesNotMatch(await page.innerText("main"), /could not/);
  await page.close();
  return Math.round(ms);
}
