// The page, `job list` and the metrics agree with a model on jobs with random histories. test_page.py runs it.
//
// LOCKSTEAD_TEST_SEED=N draws the same histories again.

import assert from "node:assert/strict";
import { randomInt } from "node:crypto";
import { after, before, test } from "node:test";

import { launchBrowser, newContext } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";
import { generator, JobModel } from "./job-model.mjs";
import { go, link, rows, tile, withTab } from "./tab.mjs";

const SEED = Number(process.env.LOCKSTEAD_TEST_SEED || randomInt(1e9));
const DAY_MS = 86_400_000;
/** A fast job is overdue two seconds after the start of its last successful period. */
const FAST_LAG_MS = 3000;
/** The overview has this many rows for each problem. */
const ROWS_MAX = 3;

const has = (job, kind) => job.steps.some((step) => step.kind === kind);
/** Each seed has a job for each of these conditions. */
const WANTED = [
  (job) => job.hasFailed && job.isRunning && !job.isOverdue,
  (job) => job.hasFailed && job.isOverdue && !job.isRunning,
  (job) => job.hasFailed && job.isOverdue && job.isRunning,
  (job) => job.hasFailed && has(job, "resume"),
  (job) => job.isPaused && job.results[0] === "Failed",
  (job) => job.isLockPaused && job.badges.length === 1,
  (job) => job.isLockPaused && job.isOverdue,
  (job) => job.badges[0] === "Succeeded" && job.results.includes("Failed"),
  (job) =>
    job.hasOneSchedule &&
    job.results.some((result) => result.startsWith("Missed")),
  (job) => job.steps.some((step) => step.ending === "broken_twice"),
  (job) => new Set(job.steps.flatMap((step) => step.variant ?? [])).size > 1,
  (job) => has(job, "reset"),
  ...Array(18).fill(() => true),
];

let browser, cluster;

before(async () => {
  [browser, cluster] = await Promise.all([launchBrowser(), Cluster.start()]);
});
after(() => Promise.all([browser?.close(), cluster?.stop()]));

test("the page, the command line and the metrics agree on random job histories", async () => {
  const jobs = drawJobs();
  try {
    const [context] = await Promise.all([newContext(browser), playAll(jobs)]);
    await checkCommandLine(jobs);
    await withTab(context, `${cluster.url(2)}/ui`, async (page) => {
      await checkOverview(page, jobs);
      await checkLists(page, jobs);
      for (const job of jobs) await checkJobPage(page, job);
    });
    await checkMetrics(jobs);
  } catch (error) {
    const histories = jobs.map(
      ({ name, isFast, steps }) =>
        `${name} (${isFast ? "fast" : "daily"}): ${steps.map((step) => Object.values(step).join(" ")).join(", ")}`,
    );
    console.log(histories.join("\n"));
    const replay = `To repeat this run, set LOCKSTEAD_TEST_SEED=${SEED}`;
    throw new Error(replay, { cause: error });
  }
});

function drawJobs() {
  const draw = generator(SEED);
  return WANTED.map((isWanted, index) => {
    let job = new JobModel(draw);
    while (!isWanted(job)) job = new JobModel(draw);
    // The names don't follow the conditions, so that the order of a list says nothing.
    return Object.assign(job, { name: `jobs/${100 + draw(900)}-${index}` });
  }).sort((a, b) => (a.name < b.name ? -1 : 1));
}

async function playAll(jobs) {
  const now = Date.now();
  const latestSecond = Math.floor((now - FAST_LAG_MS) / 1000) * 1000;
  const hour = (hoursAhead) => (new Date(now).getUTCHours() + hoursAhead) % 24;
  const daily = {
    schedules: [`0 ${hour(12)} * * *`, `0 ${hour(10)},${hour(12)} * * *`],
    timeAt: (age) => now - age * DAY_MS,
  };
  const fast = {
    schedules: ["* * * * * *"],
    timeAt: (age) => latestSecond - age * 1000,
  };
  await Promise.all(jobs.map((job) => play(job, job.isFast ? fast : daily)));
}

async function play({ name, steps }, { schedules, timeAt }) {
  const admin = (path, fields) =>
    cluster.call(`/v1/admin/${path}`, { name, ...fields });
  const timetable = (variant) => ({
    schedule: schedules[variant],
    zone: "UTC",
  });
  let hold;
  const actions = {
    async start({ age, variant }) {
      const at = new Date(timeAt(age)).toISOString();
      hold = await cluster.acquire(name, { at, ...timetable(variant) });
    },
    async end({ ending }) {
      if (ending === "no_result") return cluster.release(hold);
      if (!ending.startsWith("broken"))
        return cluster.release(hold, { result: ending });
      const fields = { fence: hold.fence, reason: "hangs" };
      if (ending === "broken_twice") await admin("locks/break", fields);
      await admin("locks/break", { ...fields, holder_is_dead: true });
    },
    declare: ({ variant }) =>
      cluster.call("/v1/jobs/declare", { name, ...timetable(variant) }),
    reset: () => admin("jobs/reset", { fence: hold.fence }),
    pause: () => admin("jobs/pause", { reason: "moving" }),
    resume: () => admin("jobs/resume"),
    pauseLock: () => admin("locks/pause", { reason: `audit of ${name}` }),
    resumeLock: () => admin("locks/resume"),
  };
  for (const step of steps) await actions[step.kind](step);
}

const namesOf = (jobs) => jobs.map(({ name }) => name);
const failed = (jobs) => jobs.filter((job) => job.hasFailed);
const overdue = (jobs) => jobs.filter((job) => job.isOverdue);
const inTrouble = (jobs) =>
  jobs.filter((job) => job.hasFailed || job.isOverdue);
const lockPaused = (jobs) => jobs.filter((job) => job.isLockPaused);

async function checkCommandLine(jobs) {
  const { jobs: listed } = JSON.parse(
    await cluster.cli("job", "list", "--json"),
  );
  assert.deepEqual(
    listed.map((job) => [
      job.name,
      job.failed,
      job.overdue,
      job.running,
      !!job.paused,
      !!job.lock_paused,
    ]),
    jobs.map((job) => [
      job.name,
      job.hasFailed,
      job.isOverdue,
      job.isRunning,
      job.isPaused,
      job.isLockPaused,
    ]),
  );
  for (const [options, wanted, exitCode] of [
    [[], jobs, 0],
    [["--failed"], failed(jobs), 1],
    [["--overdue"], overdue(jobs), 1],
    [["--failed", "--overdue"], inTrouble(jobs), 1],
  ]) {
    const { stdout, code } = await cluster.cli("job", "list", ...options).then(
      (stdout) => ({ stdout, code: 0 }),
      (error) => error,
    );
    assert.deepEqual(
      { options, code, names: stdout.match(/jobs\/\S+/g) },
      { options, code: exitCode, names: namesOf(wanted) },
    );
  }
}

async function checkMetrics(jobs) {
  for (const id of cluster.ids) {
    // The metrics come from the node's own copy. A linearizable read brings that up to date.
    await (await fetch(`${cluster.url(id)}/v1/jobs?limit=1`)).text();
    const text = await (await fetch(`${cluster.url(id)}/metrics`)).text();
    const lines = text
      .split("\n")
      .filter((line) => /^lockstead_jobs?_(failed|overdue)\b/.test(line));
    const wanted = jobs.flatMap(({ name, hasFailed, isOverdue }) => [
      `lockstead_job_failed{name="${name}"} ${Number(hasFailed)}`,
      `lockstead_job_overdue{name="${name}"} ${Number(isOverdue)}`,
    ]);
    wanted.push(
      `lockstead_jobs_failed ${failed(jobs).length}`,
      `lockstead_jobs_overdue ${overdue(jobs).length}`,
    );
    assert.deepEqual(lines.sort(), wanted.sort());
  }
}

async function checkOverview(page, jobs) {
  await tile(page, "Failed jobs", `${failed(jobs).length}$`).waitFor();
  await tile(page, "Overdue jobs", `${overdue(jobs).length}$`).waitFor();
  const words = `${overdue(jobs).length} overdue, ${failed(jobs).length} failed`;
  const sign = link(page, `Jobs (${words})`).locator("[aria-hidden]");
  assert.equal(await sign.innerText(), String(inTrouble(jobs).length));

  const shown = [];
  for (const some of [overdue(jobs), failed(jobs), lockPaused(jobs)])
    shown.push(
      ...some.filter((job) => !shown.includes(job)).slice(0, ROWS_MAX),
    );
  await checkTable(page, "Trouble", shown);
}

async function checkLists(page, jobs) {
  const isCalm = (job) => !job.isPaused && !job.isOverdue;
  const sorted = [
    ...overdue(jobs),
    ...failed(jobs),
    ...lockPaused(jobs),
    ...jobs,
  ];
  await go(page, "#/jobs");
  for (const [label, wanted] of Object.entries({
    "All jobs": [...new Set(sorted)],
    Overdue: overdue(jobs),
    Failed: failed(jobs),
    "Lock paused": lockPaused(jobs),
    Running: jobs.filter((job) => isCalm(job) && job.isRunning),
    Paused: jobs.filter((job) => job.isPaused),
    OK: jobs.filter((job) => isCalm(job) && !job.isRunning && !job.hasFailed),
  })) {
    const filter = tile(page, label, `${wanted.length}$`);
    await filter.click();
    await filter.and(page.locator("[aria-current]")).waitFor();
    await checkTable(page, "Jobs", wanted);
  }
}

/** Fails unless the table has just these jobs, in order, each with its badges and the reason of its lock's pause. */
async function checkTable(page, table, jobs) {
  const found = await rows(page, table)
    .filter({ hasText: "jobs/" })
    .evaluateAll((all) =>
      all.map((row) => ({
        name: row.querySelector("a").textContent,
        badges: [...row.querySelectorAll(".badge")].map(
          (one) => one.textContent,
        ),
        isLockPaused: row.textContent.includes("audit of"),
      })),
    );
  assert.deepEqual(
    found,
    jobs.map(({ name, badges, isLockPaused }) => ({
      name,
      badges,
      isLockPaused,
    })),
  );
}

async function checkJobPage(page, job) {
  const { name, badges, hasFailed, isLockPaused, results } = job;
  await go(page, `#/job?name=${name}`);
  await link(page, "The lock's history")
    .and(page.locator(`[href$="${name}"]`))
    .waitFor();
  const cells = await rows(page, "Runs")
    .locator("td:nth-child(2)")
    .evaluateAll((all) =>
      all.map((cell) => {
        const result = cell.querySelector(".badge").textContent;
        return result === "Missed"
          ? `Missed ${/\d+/.exec(cell.textContent)}`
          : result;
      }),
    );
  if (cells[0]?.startsWith("Missed")) cells.shift();
  const isModelled = (cell) => job.hasOneSchedule || !cell.startsWith("Missed");
  const shows = async (text) => (await page.getByText(text).count()) > 0;
  assert.deepEqual(
    {
      name,
      badges: await page.locator(".status .badge").allTextContents(),
      hasFailed: await shows(/This job .*has failed\./),
      isLockPaused: await shows(`audit of ${name}`),
      hasNextRun: (await tile(page, "Next run", "–").count()) === 0,
      results: cells.filter(isModelled),
    },
    {
      name,
      badges,
      hasFailed,
      isLockPaused,
      hasNextRun: !job.isPaused && !isLockPaused,
      results: results.filter(isModelled),
    },
  );
}
