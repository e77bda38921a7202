// Jobs that have failed, jobs whose lock is paused, and missed periods. test_page.py runs it.

import assert from "node:assert/strict";
import { after, afterEach, before, beforeEach, test } from "node:test";

import { launchBrowser, newContext } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";
import {
  assertAccessible,
  go,
  link,
  names,
  row,
  rows,
  says,
  tile,
  withTab,
} from "./tab.mjs";

const YEAR_MS = 366 * 86_400_000;
const DONE = { result: "done" };
const FAILED = { result: "failed", exit_code: 3 };

let browser, context, cluster;

before(async () => {
  browser = await launchBrowser();
  context = await newContext(browser, { timezoneId: "UTC" });
  // This tab keeps the window open between the tests. A new window takes a second.
  await context.newPage();
});
after(() => browser?.close());
// The overview shows all jobs, so each test has a node of its own.
beforeEach(async () => (cluster = await Cluster.start({ nodes: 1 })));
afterEach(() => cluster?.stop());

const withPage = (route, ...rest) =>
  withTab(context, `${cluster.url()}/ui${route}`, ...rest);
const time = (ms) => new Date(ms).toISOString();
/** With these fields, a job is overdue at once, however its run ends. */
const longAgo = () => ({ at: time(Date.now() - 2 * YEAR_MS) });
const start = (name, fields) =>
  cluster.acquire(name, {
    schedule: "@yearly",
    zone: "UTC",
    metadata: { host: "cron-1" },
    ...fields,
  });
const run = async (name, ending, fields) =>
  cluster.release(await start(name, fields), ending);
const pauseLock = (name, fields) =>
  cluster.call("/v1/admin/locks/pause", {
    name,
    reason: "<b>audit",
    ...fields,
  });
const badges = (locator) => locator.locator(".badge").allTextContents();
const count = (page, text) => page.getByText(text).count();

test("a failed job is still failed while its retry runs", async () => {
  await run("retry", FAILED);
  const retry = await start("retry", { metadata: { host: "cron-2" } });
  await withPage("", async (page) => {
    const cause =
      /on cron-1 and failed with exit code 3.*running again.*cron-2/;
    await row(page, "Trouble", "retry", cause).waitFor();
    await link(page, "Jobs (0 overdue, 1 failed)").waitFor();
    await assertAccessible(page);

    await tile(page, "Failed jobs", "1$").click();
    await row(page, "Jobs", "retry", /Failedexit code 3 Runningfor/).waitFor();
    assert.equal(new URL(page.url()).hash, "#/jobs?state=failed");
    assert.deepEqual(await badges(rows(page, "Jobs")), ["Failed", "Running"]);
    await tile(page, "All jobs", "1$").waitFor();
    await assertAccessible(page);

    await link(page, "retry").click();
    await says(page, "This job has failed.");
    await says(page, cause);
    await go(page, "#/lock?name=retry");
    await link(page, "Open the job").waitFor();
    await says(page, "This job has failed.");

    await cluster.release(retry, DONE);
    await go(page, "#/overview");
    await says(page, "No job is overdue or has failed");
  });
});

test("a job that is overdue and has failed is in both filters, and once in each table and count", async () => {
  const both = ["both/1", "both/2", "both/3", "both/4"];
  for (const name of both) await run(name, FAILED, longAgo());
  await run("a-failed", FAILED);
  await run("late", DONE, longAgo());
  await run("a-fine", DONE);
  await withPage("", async (page) => {
    await tile(page, "Overdue jobs", "5$").waitFor();
    await tile(page, "Failed jobs", "5$").waitFor();
    const shown = ["both/1", "both/2", "both/3", "a-failed", "both/4"];
    assert.deepEqual(await names(page, "Trouble"), shown);
    await link(page, "All 5 overdue jobs").waitFor();
    assert.equal(await count(page, "All 5 failed jobs"), 0);
    await link(page, "Jobs (5 overdue, 5 failed)").getByText(/^6$/).waitFor();

    await go(page, "#/jobs");
    await tile(page, "All jobs", "7$").waitFor();
    const all = [...both, "late", "a-failed", "a-fine"];
    assert.deepEqual(await names(page, "Jobs"), all);
    await tile(page, "Failed", "5$").click();
    await link(page, "a-fine").waitFor({ state: "detached" });
    await link(page, "a-failed").waitFor();
    assert.deepEqual(await names(page, "Jobs"), ["a-failed", ...both]);

    await link(page, "both/1").click();
    await says(page, /This job is overdue by .* and has failed\./);
    const status = await badges(page.locator(".status"));
    assert.deepEqual(status, ["Overdue", "Failed"]);
  });
});

test("without the totals, the page says that it does not know which jobs have failed", async () => {
  await run("fine", DONE);
  await withPage("#/cluster", async (page) => {
    await page.route(/v1\/jobs\?/, async (route) => {
      const json = await (await route.fetch()).json();
      await route.fulfill({ json: { ...json, totals: undefined } });
    });
    await go(page, "#/overview");
    await page.reload();
    await tile(page, "Failed jobs", "Unknown").waitFor();
    await says(page, "could not check the jobs");
    await link(page, "Jobs (state not known)").click();
    await says(page, "It is not known how many are overdue or have failed");
    await tile(page, "Failed", "Unknown").click();
    await says(page, "it doesn't say which jobs have failed");
    assert.equal(await count(page, "There are no failed jobs"), 0);
    await page.unrouteAll({ behavior: "ignoreErrors" });
  });
});

test("the pause of a job's lock is named from its start, and no next run is promised", async () => {
  await run("report", DONE);
  await pauseLock("report");
  await withPage("", async (page) => {
    await row(page, "Trouble", "report", /lock was paused.*<b>audit/).waitFor();
    assert.equal(await count(page, "Nothing needs attention"), 0);
    await assertAccessible(page);

    await link(page, "Jobs (1 with a paused lock)").click();
    await tile(page, "Lock paused", "1$").click();
    const listed = row(page, "Jobs", "report", "<b>audit");
    assert.equal(await listed.getByRole("cell").last().innerText(), "–");
    assert.deepEqual(await badges(listed), ["Lock paused"]);
    await assertAccessible(page);

    await link(page, "report").click();
    await says(page, /No run can start.*<b>audit/);
    await tile(page, "Next run", "–not while its lock is paused").waitFor();
    await assertAccessible(page);

    await cluster.call("/v1/admin/locks/resume", { name: "report" });
    await tile(page, "Next run", "in").waitFor();
    assert.deepEqual(await badges(page.locator(".status")), ["Succeeded"]);
  });
});

test("a pause of a job's lock hides the next run only if it lasts until then", async () => {
  // The next run is five to six months away.
  const month = ((new Date().getUTCMonth() + 6) % 12) + 1;
  await run("report", DONE, { schedule: `0 0 1 ${month} *` });
  await pauseLock("report", { for_ms: YEAR_MS });
  await withPage("#/job?name=report", async (page) => {
    await tile(page, "Next run", "–not while its lock is paused").waitFor();
    await pauseLock("report", { for_ms: 3_600_000 });
    await tile(page, "Next run", "in").waitFor();
    await says(page, /and that ends in .*: <b>audit/);
  });
});

test("a job whose lock is paused becomes overdue, with the pause as the cause", async () => {
  await run("report", DONE, longAgo());
  await pauseLock("report");
  await withPage("", async (page) => {
    const cause = /verdue by .*Its lock was paused.*<b>audit/;
    await row(page, "Trouble", "report", cause).waitFor();
    const state = await badges(rows(page, "Trouble"));
    assert.deepEqual(state, ["Overdue", "Lock paused"]);
    assert.equal(await count(page, "No host has started it"), 0);

    await link(page, "report").click();
    await tile(page, "Schedule").waitFor();
    await says(page, cause);
    assert.equal(await count(page, "No host has started it"), 0);
    await assertAccessible(page);
  });
});

test("missed periods are marked between the runs around them", async () => {
  const first = Math.floor(Date.now() / 1000 - 10) * 1000;
  const at = (second) => time(first + second * 1000);
  for (const second of [0, 5])
    await run("tick", DONE, { schedule: "* * * * * *", at: at(second) });

  await withPage("#/job?name=tick", async (page) => {
    // The job goes on missing its periods after the second run.
    await rows(page, "Runs").nth(3).waitFor();
    const results = ["Missed", "Succeeded", "Missed", "Succeeded"];
    assert.deepEqual(await badges(rows(page, "Runs")), results);
    const gap = rows(page, "Runs").nth(2);
    assert.match(await gap.innerText(), /\b4 periods/);
    const shown = await gap
      .locator("time")
      .evaluateAll((all) => all.map((one) => one.dateTime));
    assert.deepEqual(shown, [at(1), at(4)]);

    const marks = await page.locator(".timeline svg title").allTextContents();
    assert.deepEqual(
      marks.map((mark) => mark.split(",")[0]),
      results,
    );
    await page.locator(".legend").getByText("Missed").waitFor();
    await says(
      page,
      `periods are known since ${at(0).slice(0, 10)} ${at(0).slice(11, 19)}`,
    );
    await assertAccessible(page);
  });
});

test("a job that has never run shows a long gap, or says that its gaps are not known", async () => {
  const name = "declared";
  await cluster.call("/v1/jobs/declare", { name, schedule: "@yearly" });
  const gaps = [{ first: time(1e12), last: time(1.7e12), count: null }];
  const json = { name, since: time(0), gaps };
  await withPage(
    "#/cluster",
    async (page) => {
      await page.route(/v1\/jobs\/missed/, (route) => route.fulfill({ json }));
      await go(page, `#/job?name=${name}`);
      await row(page, "Runs", "Missed", "over 25 periods").waitFor();
      await says(page, "This job has not run yet");

      await page.route(/v1\/jobs\/missed/, (route) => route.abort());
      await says(page, "Missed periods are not known");
    },
    /net::ERR_FAILED/,
  );
});

test("a run whose lock is broken twice is one run", async () => {
  const { name, fence } = await start("hung");
  const path = "/v1/admin/locks/break";
  await cluster.call(path, { name, fence, reason: "hangs" });
  await cluster.call(path, {
    name,
    fence,
    reason: "gone",
    holder_is_dead: true,
  });
  const { holds } = await cluster.call("/v1/locks/history?name=hung");
  assert.equal(holds.length, 2);
  await withPage("#/job?name=hung", async (page) => {
    await row(page, "Runs", "hangs").waitFor();
    assert.deepEqual(await badges(rows(page, "Runs")), ["Broken"]);
    assert.equal(await page.locator(".timeline rect").count(), 1);
  });
});
