// The page in a large cluster in which a few things are wrong. Run it with `.ci/page`.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { launchBrowser, newContext } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";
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
});
after(() => Promise.all([browser?.close(), cluster?.stop()]));

const withPage = (route, ...rest) =>
  withTab(context, `${cluster.url()}/ui${route}`, ...rest);
const by = (host) => ({ metadata: { host } });

/** 10,000 locks and 500 jobs. Those in trouble have the last names, so that no first page has them by chance. */
async function fill() {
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
    range(9999).map((id) => ({ name: `orders/${id}`, ttl_ms: 3_600_000 })),
  );

  await cluster.acquire("warehouse/Stock", by("web-9"));
  // This one waits until the cluster stops.
  cluster
    .acquire("warehouse/Stock", { wait_ms: 290_000, ...by("web-4") })
    .catch(() => {});
}

async function assertOnFirstScreen(locator) {
  const { y, height } = await locator.boundingBox();
  assert.ok(y >= 0 && y + height <= 720, `${locator} is at ${y}`);
}

test("trouble is on the first screen, and its cause is one click away", () =>
  withPage("", async (page) => {
    await assertOnFirstScreen(row(page, "Trouble", "zones/sync", "Overdue"));
    await assertOnFirstScreen(row(page, "Trouble", "zones/bill", "timed out"));
    await assertOnFirstScreen(row(page, "Trouble", "warehouse/Stock", "web-9"));
    assert.match(await page.getByRole("banner").innerText(), /prod-eu/);
    await assertAccessible(page);

    await link(page, "zones/sync").click();
    await says(page, /overdue by .* on cron-7 and failed with exit code 3/);
    await tile(page, "Schedule", String.raw`\* \* \* \* \* \*`).waitFor();
    await row(page, "Runs", "Failed", "cron-7", /:\d\d GMT\+9/).waitFor();
    assert.equal(await page.locator(".timeline rect.bad").count(), 1);
    await link(page, "Jobs (1 overdue, 1 failed)").waitFor();
    await link(page, "Locks (1 waited for)").waitFor();
    await assertAccessible(page);

    await link(page, "The lock's history").click();
    await link(page, "Open the job").waitFor();
    await says(page, "This job is overdue");

    await link(page, "Overview").click();
    await link(page, "warehouse/Stock").click();
    await row(page, "Holders", "web-9").waitFor();
    await row(page, "Waiters", "web-4").waitFor();
    await assertAccessible(page);
    await button(page, "Break…").click();
    assert.match(await page.getByRole("dialog").innerText(), /prod-eu/);
    await assertAccessible(page);
  }));

test("lists lead with trouble, and their filters and searches are in the URL", () =>
  withPage("#/jobs", async (page) => {
    await tile(page, "All jobs", 500).waitFor();
    const first = ["zones/sync", "zones/bill", "customers/1000/export"];
    assert.deepEqual((await names(page, "Jobs")).slice(0, 3), first);
    await tile(page, "Failed", 1).click();
    await page.reload();
    await link(page, "zones/bill").waitFor();
    assert.deepEqual(await names(page, "Jobs"), ["zones/bill"]);
    await assertAccessible(page);
    await tile(page, "OK", 498).click();
    await page.getByRole("searchbox").fill("1497/EX");
    await link(page, "customers/1497/export").waitFor();
    assert.equal(new URL(page.url()).hash, "#/jobs?q=1497/EX&state=ok");

    await go(page, "#/locks");
    await tile(page, "All holds", "10,000").waitFor();
    const locks = ["warehouse/Stock", "orders/1000"];
    assert.deepEqual((await names(page)).slice(0, 2), locks);
    await page.getByRole("searchbox").fill("S/9999");
    await link(page, "orders/9999").waitFor();
    assert.deepEqual(await names(page), ["orders/9999"]);
    await assertAccessible(page);
    await page.getByRole("searchbox").fill("stock");
    await link(page, "warehouse/Stock").waitFor();
    await tile(page, "Waited for", 1).click();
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

test("a search that stops early says so, can go on, and is not repeated each second", () =>
  withPage("#/cluster", async (page) => {
    // A node stops after some 25,000 names. This makes it seem to stop after 20.
    let scans = 0;
    await page.route(/v1\/locks\/list\?.*contains=/, async (route) => {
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
