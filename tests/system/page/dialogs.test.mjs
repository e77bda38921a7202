// The dialogs that break, pause and resume, on a slow or lossy link, and what the history says of a break.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { launchBrowser, newContext } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";
import {
  assertAccessible,
  button,
  go,
  row,
  rows,
  says,
  withTab,
} from "./tab.mjs";

const BREAK = "**/v1/admin/locks/break";
const FAILURES = /net::ERR_|status of (409|503)/;
const NO_LEADER = {
  status: 503,
  json: { error: { code: "no_leader", message: "there is no leader" } },
};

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

const withLock = (name, use) =>
  withTab(context, `${cluster.url()}/ui#/lock?name=${name}`, use, FAILURES);
const dialog = (page) => page.getByRole("dialog");
const dialogSays = (page, text) => dialog(page).getByText(text).waitFor();
const reason = (page) => page.getByRole("textbox", { name: "Reason" });

async function submitBreak(page, why, { isDead = false } = {}) {
  await button(page, "Break…").click();
  await reason(page).fill(why);
  await page.getByLabel("The holder is dead").setChecked(isDead);
  await button(page, "Break").click();
}

/** Holds back the next request to `url`, until the function that this gives is called. */
async function delay(page, url) {
  const { promise, resolve } = Promise.withResolvers();
  const handler = (route) => promise.then(() => route.continue());
  await page.route(url, handler, { times: 1 });
  return resolve;
}

/** The node gets the next request to `url`, but the page gets no response. */
function loseResponse(page, url) {
  const handler = (route) => route.fetch().then(() => route.abort());
  return page.route(url, handler, { times: 1 });
}

const WAYS_OUT = {
  cancel: (page) => button(page, "Cancel").click(),
  async escape(page) {
    await page.keyboard.press("Escape");
    await page.keyboard.press("Escape");
  },
  async view(page) {
    await go(page, "#/activity");
    await page.locator("h1", { hasText: "Activity" }).waitFor();
  },
};

test("a break that is under way reports its result after Cancel, Escape or a change of view", async () => {
  for (const [way, leave] of Object.entries(WAYS_OUT)) {
    await cluster.acquire(`slow/${way}`);
    await withLock(`slow/${way}`, async (page) => {
      const letThrough = await delay(page, BREAK);
      await submitBreak(page, "it hangs");
      await leave(page);
      await dialogSays(page, "can't be cancelled");
      if (way === "cancel") await assertAccessible(page);
      letThrough();
      await dialogSays(page, "The hold is broken");
      await button(page, "Close").click();
      await dialog(page).waitFor({ state: "hidden" });
    });
  }
});

test("a pause or a resume that is under way reports its result after Cancel or Escape", () =>
  withLock("gate", async (page) => {
    const letPause = await delay(page, "**/v1/admin/locks/pause");
    await button(page, "Pause lock…").click();
    await reason(page).fill("sale");
    await page.keyboard.press("Enter");
    await WAYS_OUT.cancel(page);
    letPause();
    await dialogSays(page, "The lock is paused.");
    await assertAccessible(page);
    await button(page, "Close").click();

    await loseResponse(page, "**/v1/admin/locks/resume");
    await button(page, "Resume lock…").click();
    await button(page, "Resume").click();
    await dialogSays(page, "may or may not have happened");
    const letResume = await delay(page, "**/v1/admin/locks/resume");
    await button(page, "Resume").click();
    await WAYS_OUT.escape(page);
    letResume();
    await dialogSays(page, "The lock is resumed.");
  }));

test("a retry after a lost response says that the first try broke the hold", async () => {
  await cluster.acquire("lost");
  await withLock("lost", async (page) => {
    await loseResponse(page, BREAK);
    await submitBreak(page, "<b>gone", { isDead: true });
    await dialogSays(page, "may or may not have happened");
    await cluster.acquire("lost", { owner: "next" });
    await button(page, "Break").click();
    await dialogSays(page, /The hold is broken\..*“<b>gone”/);
    await button(page, "Close").click();
    await row(page, "Holders", "next", "Held").waitFor();
  });
});

test("a retry says that the outcome is unknown if it is refused, or if the history can't be read", async () => {
  await cluster.acquire("unknown");
  await withLock("unknown", async (page) => {
    const refuse = () =>
      page.route(BREAK, (route) => route.fulfill(NO_LEADER), { times: 1 });
    await refuse();
    await submitBreak(page, "first");
    await dialogSays(page, "Nothing was broken: there is no leader");

    await loseResponse(page, BREAK);
    await button(page, "Break").click();
    await dialogSays(page, "did not confirm");
    await page.keyboard.press("Escape");
    await refuse();
    await submitBreak(page, "second", { isDead: true });
    await dialogSays(page, /may or may not have happened.*there is no leader/);

    await loseResponse(page, BREAK);
    await button(page, "Break").click();
    await dialogSays(page, "did not confirm");
    await page.route("**/v1/locks/history?*", (route) => route.abort());
    await button(page, "Break").click();
    await dialogSays(page, "a break may or may not have ended it");
  });
});

test("a retry says that nothing was broken if the holder released the lock itself", async () => {
  const hold = await cluster.acquire("released");
  await withLock("released", async (page) => {
    await page.route(BREAK, (route) => route.abort(), { times: 1 });
    await submitBreak(page, "it hangs");
    await dialogSays(page, "may or may not have happened");
    await cluster.release(hold);
    await button(page, "Break").click();
    await dialogSays(page, /Nothing was broken.*\(released\)/);
  });
});

test("a reason of white space alone is refused", async () => {
  await cluster.acquire("blank");
  await withLock("blank", async (page) => {
    await submitBreak(page, "   ");
    await dialogSays(page, "Give a reason");
    await button(page, "Cancel").click();
    await button(page, "Pause lock…").click();
    await reason(page).fill("\u00a0\u3000");
    await button(page, "Pause").click();
    await dialogSays(page, "Give a reason");
  });
  const { holders, paused } = await cluster.call("/v1/locks/get?name=blank");
  assert.equal(holders[0].cooldown, null);
  assert.equal(paused, undefined);
});

test("a second break shows its own reason and the early end, and adds no bar", async () => {
  await cluster.acquire("twice");
  await withLock("twice", async (page) => {
    await submitBreak(page, "it hangs");
    await button(page, "Close").click();
    await submitBreak(page, "the host is off", { isDead: true });
    await button(page, "Close").click();
    const assertBothBreaks = async (table) => {
      await row(page, table, "the host is off", "freed at once").waitFor();
      assert.equal(await rows(page, table).count(), 2);
      const first = await row(page, table, "it hangs").innerText();
      assert.doesNotMatch(first, /freed at once/);
    };
    await says(page, "Nobody holds this lock");
    await assertBothBreaks("History");
    assert.equal(await page.locator(".timeline rect").count(), 1);
    await assertAccessible(page);
    await go(page, "#/activity?q=twice");
    await assertBothBreaks("Activity");
  });
});
