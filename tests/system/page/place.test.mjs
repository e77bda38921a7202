// The focus and the scroll position in long lists, and the way to one holder of a crowded lock.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { launchBrowser, newContext } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";
import {
  assertAccessible,
  button,
  go,
  link,
  row,
  rows,
  says,
  withTab,
} from "./tab.mjs";

let browser, context, cluster;

before(async () => {
  [browser, cluster] = await Promise.all([
    launchBrowser(),
    Cluster.start({ nodes: 1 }),
  ]);
  context = await newContext(browser);
  // This tab keeps the window open between the tests. A new window takes a second.
  await context.newPage();
});
after(() => Promise.all([browser?.close(), cluster?.stop()]));

const withPage = (route, use) =>
  withTab(context, `${cluster.url()}/ui${route}`, use);
const heading = (page, name) => page.getByRole("heading", { name, level: 1 });
const topOf = async (locator) => Math.round((await locator.boundingBox()).y);

/** Takes the locks `PREFIX/100`, `PREFIX/101` and so on. */
function acquireMany(prefix, count, fields) {
  return Promise.all(
    Array.from({ length: count }, (_, index) =>
      cluster.acquire(`${prefix}/${100 + index}`, fields),
    ),
  );
}

/** Fails unless the element with this text has the focus, and is in view. */
async function assertFocus(page, text) {
  const focus = await page.evaluate(() => {
    const { top, bottom } = document.activeElement.getBoundingClientRect();
    const isInView = bottom > 0 && top < innerHeight;
    return { text: document.activeElement.textContent.slice(0, 50), isInView };
  });
  assert.deepEqual(focus, { text, isInView: true });
}

async function follow(page, name) {
  await link(page, name).focus();
  await page.keyboard.press("Enter");
}

test("going back and forward keeps the place and the focus in every list", async () => {
  await acquireMany("held", 45);
  for (const run of await acquireMany("job", 45, { schedule: "@yearly" }))
    await cluster.release(run, { result: "done" });
  for (const [route, name] of [
    ["#/locks?prefix=held/", "held/130"],
    ["#/jobs", "job/130"],
    ["#/activity", "job/110"],
  ])
    await withPage("#/cluster", async (page) => {
      await heading(page, "Cluster").waitFor();
      await go(page, route);
      await link(page, name).focus();
      const top = await topOf(link(page, name));
      const assertRestored = async () => {
        await link(page, name).waitFor();
        await assertFocus(page, name);
        assert.equal(await topOf(link(page, name)), top);
      };
      await page.keyboard.press("Enter");
      await heading(page, name).waitFor();
      await page.goBack();
      await assertRestored();

      await page.goBack();
      await heading(page, "Cluster").waitFor();
      await page.goForward();
      await assertRestored();
    });
});

test("going back finds the row after a reload and after new rows, or else its neighbour", async () => {
  const holds = await acquireMany("moved", 40);
  await withPage("#/locks?prefix=moved/", async (page) => {
    await link(page, "moved/120").focus();
    const top = await topOf(link(page, "moved/120"));
    await page.keyboard.press("Enter");
    await heading(page, "moved/120").waitFor();
    await page.reload();
    await heading(page, "moved/120").waitFor();
    await acquireMany("moved/0", 5);
    await page.goBack();
    await link(page, "moved/120").waitFor();
    await assertFocus(page, "moved/120");
    assert.ok(Math.abs((await topOf(link(page, "moved/120"))) - top) <= 1);

    await page.goForward();
    await heading(page, "moved/120").waitFor();
    await cluster.release(holds[20]);
    await page.goBack();
    await link(page, "moved/121").waitFor();
    await assertFocus(page, "moved/121");
  });
});

test("Next and Previous take the focus to the top of the new page, and Back returns it", async () => {
  await acquireMany("paged", 140);
  await withPage("#/locks?prefix=paged/", async (page) => {
    for (const [label, first] of [
      ["Next", "paged/150"],
      ["Next", "paged/200"],
      ["Previous", "paged/150"],
    ]) {
      await follow(page, label);
      await link(page, first).waitFor();
      await assertFocus(page, "Locks");
    }
    await page.goBack();
    await link(page, "paged/200").waitFor();
    await assertFocus(page, "Previous");
  });
});

test("the focus follows its row to another position, and passes on when the row goes", async () => {
  const holds = await acquireMany("order", 45);
  await withPage("#/locks?prefix=order/", async (page) => {
    const isFirst = (name) =>
      rows(page, "Locks").first().filter({ hasText: name }).waitFor();
    await link(page, "order/140").focus();
    const waiter = cluster.acquire("order/140", { wait_ms: 120_000 });
    await isFirst("order/140");
    await assertFocus(page, "order/140");

    await cluster.release(holds[40]);
    const next = await waiter;
    await isFirst("order/100");
    await assertFocus(page, "order/140");

    await cluster.release(next);
    await link(page, "order/140").waitFor({ state: "detached" });
    await assertFocus(page, "order/141");
  });
});

test("a redraw leaves a user alone who has scrolled away from the focus", async () => {
  await acquireMany("away", 45);
  await withPage("#/locks?prefix=away/", async (page) => {
    await link(page, "away/140").focus();
    await page.evaluate(() => scrollTo(0, 0));
    await cluster.acquire("away/0");
    await link(page, "away/0").waitFor();
    assert.equal(await page.evaluate(() => scrollY), 0);
  });
});

test("after a break has removed the last holder, the focus is on the heading", async () => {
  await cluster.acquire("last");
  await withPage("#/lock?name=last", async (page) => {
    await button(page, "Break…").click();
    await page.getByRole("textbox", { name: "Reason" }).fill("gone");
    await page.getByLabel("The holder is dead").check();
    await button(page, "Break").click();
    await says(page, "Nobody holds this lock");
    await button(page, "Close").click();
    await page.locator("h2:focus").waitFor();
    await assertFocus(page, "Holders");
  });
});

test("a crowded lock says what it leaves out, and finds a holder by its label", async () => {
  const terms = (index) => ({
    name: "crowd",
    limit: 150,
    ttl_ms: 600_000,
    metadata: { host: `web-${index}`, team: "shop" },
  });
  const all = Array.from({ length: 150 }, (_, index) => terms(index));
  await cluster.batch("acquire", all);
  for (let index = 0; index < 120; index += 1)
    cluster.wait("crowd", terms(1000 + index));
  await withPage("#/lock?name=crowd", async (page) => {
    await says(page, "Only the first 100 of 120 waiters");
    await says(page, /150 holders.*Only the oldest 100/);
    await says(page, "The timeline leaves out");
    const field = page.getByLabel("Find a holder");
    const find = async (search) => {
      await field.fill(search);
      await page.keyboard.press("Enter");
    };
    await find("team=shop");
    await says(page, "These are the oldest 100, and there may be more");
    await find("web-");
    await says(page, "No holder has this label");
    await assertAccessible(page);
    await page.goBack();
    await says(page, "“team=shop”");
    assert.equal(await field.inputValue(), "team=shop");
    await find("web-149");
    await row(page, "Holders", "web-149").waitFor();

    await link(page, "All locks of this host").click();
    await row(page, "Locks", "web-149", "and 149 other holders").waitFor();
    await link(page, "crowd").click();
    await button(page, "Break…").click();
    await page.getByRole("textbox", { name: "Reason" }).fill("it hangs");
    await button(page, "Break").click();
    await row(page, "Holders", "web-149", "Broken").waitFor();
  });
});
