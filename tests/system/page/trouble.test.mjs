// The page in a large cluster in which a few things are wrong. test_page.py runs it.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { launchBrowser, newContext } from "./browser.mjs";
import { Cluster, waitedFor } from "./cluster.mjs";
import {
  assertAccessible,
  button,
  go,
  isLive,
  link,
  names,
  row,
  says,
  tile,
  withTab,
} from "./tab.mjs";

let browser, context, cluster;

before(async () => {
  const options = { "cluster-name": "prod-eu" };
  [browser, cluster] = await Promise.all([
    launchBrowser(),
    Cluster.start({ nodes: 1, options }),
  ]);
  context = await newContext(browser, {
    viewport: { width: 1280, height: 720 },
    timezoneId: "Asia/Tokyo",
  });
  // This tab keeps the window open between the tests. A new window takes a second.
  await Promise.all([context.newPage(), fill()]);
  for (let tries = 1; !(await hasTrouble()); tries += 1) {
    assert.ok(tries < 120, "the node reports no deadlock, or no overdue job");
    await sleep(500);
  }
});
after(() => Promise.all([browser?.close(), cluster?.stop()]));

const withPage = (route, ...rest) =>
  withTab(context, `${cluster.url()}/ui${route}`, ...rest);
const by = (host, labels) => ({ metadata: { host, pid: "7", ...labels } });

/** 10,000 locks and 500 jobs. Those in trouble have the last names, so that no first page has them by chance. */
async function fill() {
  // These come first, because a cycle has to last 5 s.
  await cluster.acquire(
    "zones/leader",
    by("app-1", { standby: "true", exec: "9" }),
  );
  cluster.wait("zones/leader", by("app-2", { standby: "true" }));
  await cluster.deadlock(
    ["a", "b", "c"].map((id) => [`zones/${id}`, by(`pay-${id}`)]),
  );

  const everySecond = { schedule: "* * * * * *", ...by("cron-7") };
  const sync = await cluster.acquire("zones/sync", everySecond);
  await cluster.release(sync, { result: "failed", exit_code: 3 });
  const yearly = { schedule: "@yearly", ...by("cron-2") };
  await cluster.release(await cluster.acquire("zones/bill", yearly), {
    result: "timed_out",
  });

  const range = (count) => Array.from({ length: count }, (_, at) => at + 1000);
  const runs = await cluster.batch(
    "acquire",
    range(498).map((id) => ({ name: `customers/${id}/export`, ...yearly })),
  );
  await cluster.batch(
    "release",
    runs.map(({ name, token }) => ({ name, token, result: "done" })),
  );
  await cluster.batch(
    "acquire",
    range(9994).map((id) => ({ name: `orders/${id}`, ttl_ms: 3_600_000 })),
  );

  await cluster.acquire("warehouse/Stock", by("web-9"));
  const { fence } = await cluster.acquire("warehouse/Order", by("web-4"));
  const stuck = (host) => ({ ...by(host), ...waitedFor(60) });
  cluster.wait("warehouse/Stock", { holds: fence, ...stuck("web-4") });
  for (const id of range(20))
    cluster.wait("warehouse/Order", stuck(`shop-${id}`));
}

/** A deadlock and an overdue job take some seconds to count. A test that runs alone needs them from its start. */
async function hasTrouble() {
  const { locks } = await cluster.call("/v1/locks/waiting");
  const steps = locks.flatMap(({ chain }) => chain ?? []);
  if (!steps.some((step) => step.possible_deadlock)) return false;
  return (await cluster.call("/v1/jobs/get?name=zones/sync")).overdue;
}

async function assertOnFirstScreen(locator) {
  const { y, height } = await locator.boundingBox();
  assert.ok(y >= 0 && y + height <= 720, `${locator} is at ${y}`);
}

test("trouble is on the first screen, and its cause is one click away", () =>
  withPage("", async (page) => {
    await assertOnFirstScreen(row(page, "Trouble", "zones/sync", "Overdue"));
    await assertOnFirstScreen(row(page, "Trouble", "zones/bill", "timed out"));
    const stuck = /Order.*in the end by web-9 \(pid 7\), .* warehouse\/Stock/;
    await assertOnFirstScreen(row(page, "Trouble", stuck));
    const step = "pay-b (pid 7) holds zones/b and waits for zones/c";
    await assertOnFirstScreen(row(page, "Trouble", /Deadlock/, step));
    const order = /^zones\/[abc] zones\/sync zones\/bill( warehouse\/\w+){2}$/;
    assert.match((await names(page, "Trouble")).join(" "), order);
    assert.match(await page.getByRole("banner").innerText(), /prod-eu/);
    await assertAccessible(page);

    await link(page, "zones/sync").click();
    await says(page, /overdue by .* on cron-7 and failed with exit code 3/);
    await tile(page, "Schedule", String.raw`\* \* \* \* \* \*`).waitFor();
    await row(page, "Runs", "Failed", "cron-7", /:\d\d GMT\+9/).waitFor();
    assert.equal(await page.locator(".timeline rect.bad").count(), 1);
    await link(page, "Jobs (1 overdue, 2 failed)").waitFor();
    await link(page, "Locks (1 deadlock)").waitFor();
    await assertAccessible(page);

    await link(page, "The lock's history").click();
    await link(page, "Open the job").waitFor();
    await says(page, "This job is overdue");

    await link(page, "Overview").click();
    await link(page, "warehouse/Stock").first().click();
    await row(page, "Holders", "web-9").waitFor();
    await row(page, "Waiters", "web-4").waitFor();
    await assertAccessible(page);
    await button(page, "Break…").click();
    assert.match(await page.getByRole("dialog").innerText(), /prod-eu/);
    await assertAccessible(page);
  }));

test("a lock shows its chain, its standbys and its waits", async () => {
  const first = await cluster.acquire("turns");
  const second = cluster.acquire("turns", { wait_ms: 120_000 });
  await withPage("#/lock?name=zones/a", async (page) => {
    await row(page, "Chain", /pay-c.*zones\/c.*zones\/a/).waitFor();
    await row(page, "Holders", "No end").waitFor();
    await assertAccessible(page);

    await go(page, "#/lock?name=zones/leader");
    await row(page, "Waiters", "app-2", "Standby").waitFor();
    assert.equal(await page.locator("td .label").count(), 0);
    await link(page, "All locks of this host").click();
    await link(page, "zones/leader").waitFor();
    assert.deepEqual(await names(page), ["zones/leader"]);

    await cluster.release(first);
    await cluster.release(await second, { result: "failed", exit_code: 3 });
    await go(page, "#/lock?name=turns");
    await row(page, "History", "exit code 3", /\d\sm?s.*\d\sm?s$/).waitFor();
    assert.equal(await page.locator(".timeline line.wait").count(), 1);
  });
});

test("the top is sorted and narrowed", () =>
  withPage("", async (page) => {
    await tile(page, "Hottest lock", ".*warehouse/Order").waitFor();
    await link(page, "Top").click();
    await link(page, "warehouse/*").click();
    await says(page, "Only names that begin with");
    assert.deepEqual(await names(page, "Top by lock"), [
      "warehouse/Order",
      "warehouse/Stock",
    ]);
    await assertAccessible(page);
    await assert.rejects(cluster.acquire("warehouse/Stock"));
    await link(page, "Refusals").click();
    await link(page, "warehouse/Order").waitFor({ state: "detached" });
    assert.deepEqual(await names(page, "Top by lock"), ["warehouse/Stock"]);
  }));

test("lists lead with trouble, and their filters and searches are in the URL", () =>
  withPage("#/jobs", async (page) => {
    await tile(page, "All jobs", 500).waitFor();
    const first = ["zones/sync", "zones/bill", "customers/1000/export"];
    assert.deepEqual((await names(page, "Jobs")).slice(0, 3), first);
    await tile(page, "Failed", 2).click();
    await page.reload();
    await link(page, "zones/bill").waitFor();
    assert.deepEqual(await names(page, "Jobs"), ["zones/bill", "zones/sync"]);
    await assertAccessible(page);
    await tile(page, "OK", 498).click();
    await page.getByRole("searchbox").fill("1497/EX");
    await link(page, "customers/1497/export").waitFor();
    assert.equal(new URL(page.url()).hash, "#/jobs?q=1497/EX&state=ok");

    await go(page, "#/locks");
    await tile(page, "All holds", "10,000").waitFor();
    const locks = /^(zones\/[abc] ){3}(warehouse\/\w+ ){2}orders\/1000 /;
    assert.match((await names(page)).join(" "), locks);
    await page.getByRole("searchbox").fill("S/9999");
    await link(page, "orders/9999").waitFor();
    assert.deepEqual(await names(page), ["orders/9999"]);
    await assertAccessible(page);
    await page.getByRole("searchbox").fill("stock");
    await link(page, "warehouse/Stock").waitFor();
    await tile(page, "Waited for", 5).click();
    await row(page, "Queues", "warehouse/Stock").waitFor();
    await assertAccessible(page);
  }));

test("a lock that is free now is found in recent activity", async () => {
  await cluster.release(await cluster.acquire("deploy/blue", by("ci-5")));
  await withPage("#/locks?q=BLUE", async (page) => {
    await says(page, "No held locks have “BLUE”");
    await link(page, "recent activity").click();
    await row(page, "Activity", "deploy/blue", "Released", "ci-5").waitFor();
    assert.deepEqual(await names(page, "Activity"), ["deploy/blue"]);
    await assertAccessible(page);
  });
});

test("a job whose schedule the node can't read says why", () =>
  withPage("#/cluster", async (page) => {
    const path = "/v1/jobs/get?name=zones/sync";
    const schedule_error = 'the schedule is not valid: weekday "<b>"';
    const json = { ...(await cluster.call(path)), schedule_error };
    await page.route(/v1\/jobs\/get/, (route) => route.fulfill({ json }));
    await link(page, "Overview").click();
    await link(page, "zones/sync").click();
    await says(page, schedule_error);
  }));

test("a search that stops early says so, can go on, and is not repeated each second", () =>
  withPage("#/cluster", async (page) => {
    // A node stops after some 25,000 names. This makes it seem to stop after 20.
    let scans = 0;
    await page.route(/v1\/locks\/list\?(?!has=).*contains=/, async (route) => {
      scans += 1;
      const { searchParams } = new URL(route.request().url());
      const part = searchParams.get("contains");
      searchParams.delete("contains");
      searchParams.set("limit", 20);
      const json = await cluster.call(`/v1/locks/list?${searchParams}`);
      json.locks = json.locks.filter(({ name }) => name.includes(part));
      await route.fulfill({ json });
    });
    await row(page, "Members", "Leader").waitFor();
    await assertAccessible(page);

    await go(page, "#/locks?q=s/10205");
    await says(page, "The search is not complete");
    await says(page, "Nothing was found so far");
    await assertAccessible(page);
    // The page asks for the waiters every 2 s.
    await page.waitForResponse(/locks\/waiting/);
    assert.equal(scans, 8);
    await link(page, "Search further").click();
    await link(page, "orders/10205").waitFor();

    await go(page, "#/locks?q=orders/9998");
    await row(page, "Locks", "orders/9998").waitFor();
  }));

test("a job is paused and resumed from its page", () =>
  withPage("#/job?name=customers/1200/export", async (page) => {
    const paused = async () =>
      (await cluster.call("/v1/jobs/get?name=customers/1200/export")).paused;
    await button(page, "Pause…").click();
    assert.match(await page.getByRole("dialog").innerText(), /prod-eu/);
    await assertAccessible(page);
    await page.getByRole("textbox", { name: "Reason" }).fill("<b>moving");
    await page.keyboard.press("Enter");
    await says(page, /This job is paused.*<b>moving/);
    assert.equal((await paused()).reason, "<b>moving");

    await button(page, "Resume…").click();
    await button(page, "Resume").click();
    await button(page, "Pause…").waitFor();
    assert.equal(await paused(), null);
  }));

test("a lock is paused and resumed from its page, and listed meanwhile", () =>
  withPage("#/lock?name=deploy/frozen", async (page) => {
    await cluster.cli("exec", "deploy/frozen", "--sequence=1042", "true");
    await row(page, "Sequence").waitFor();
    await says(page, /1042.*true/s);
    await button(page, "Pause lock…").click();
    await page.getByRole("textbox", { name: "Reason" }).fill("<b>sale");
    await page.keyboard.press("Enter");
    await says(page, /Nobody new gets this lock.*<b>sale/);
    await assertAccessible(page);

    await go(page, "#/locks");
    await says(page, /Paused locks.*deploy\/frozen.*<b>sale/s);
    await assertAccessible(page);
    await link(page, "deploy/frozen").click();
    await button(page, "Resume lock…").click();
    await button(page, "Resume").click();
    await button(page, "Pause lock…").waitFor();
    await cluster.cli("exec", "deploy/frozen", "true");
  }));

test("a count that can't be loaded does not look like zero", () =>
  withPage(
    "#/cluster",
    async (page) => {
      await page.route(/v1\/(jobs|locks\/waiting)\?/, (route) => route.abort());
      await go(page, "#/overview");
      await page.reload();
      await isLive(page);
      await says(page, "could not check the jobs and the waiters");
      await tile(page, "Overdue jobs", "Unknown").waitFor();
      await tile(page, "Locks waited for", "Unknown").waitFor();
      await link(page, "Jobs (state not known)").waitFor();
      await link(page, "Locks (state not known)").waitFor();
      assert.equal(await page.getByText("Nothing needs attention").count(), 0);
    },
    /net::ERR_FAILED/,
  ));

test("separate clusters get a notice", () =>
  withPage("#/overview", async (page) => {
    const view = await cluster.call("/v1/admin/cluster");
    const json = { ...view, other_clusters: { "h2:7401": "0".repeat(32) } };
    await page.route(/v1\/admin\/cluster/, (route) => route.fulfill({ json }));
    await go(page, "#/cluster");
    await says(page, /separate clusters.*h2:7401/);
  }));
