// On a narrow screen, nothing scrolls sideways or leaves its box, however long it is. test_page.py runs it.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { launchBrowser, newContext } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";
import { button, go, isLive, row, says, tile, withTab } from "./tab.mjs";

/** A small phone, and the widths just above the style sheet's two breakpoints. */
const WIDTHS = [320, 580, 930];
const WORD = "W".repeat(60);
const LOCK = `${WORD}/${WORD}`;
const JOB = `job/${WORD}`;
const LARGE = 1_888_888;
/** 58 min 20 s. */
const LONG_MS = 3_500_000;
const COUNTS =
  /^(live_records|holder_count|term|lag|refusals|expiries|overdue|failed|ok|overdue_or_failed|possible_deadlocks)$/;
const WAITS = /^(waiting|waited|longest_wait|held)_ms$/;
const PAST = /^(started|acquired|ended)_at$/;

let browser, context, cluster;

before(async () => {
  [browser, cluster] = await Promise.all([
    launchBrowser(),
    Cluster.start({ nodes: 1, options: { "cluster-name": WORD } }),
  ]);
  context = await newContext(browser, { timezoneId: "Asia/Kolkata" });
  await context.route(/\/v1\//, exaggerate);
  await fill();
});
after(() => Promise.all([browser?.close(), cluster?.stop()]));

async function fill() {
  const party = { owner: WORD, metadata: { host: WORD, [WORD]: WORD } };
  const run = await cluster.acquire(JOB, {
    schedule: "0,5,10,15,20,25,30,35,40,45,50,55 3 1 1 *",
    zone: "America/Argentina/ComodRivadavia",
    metadata: party.metadata,
  });
  await cluster.release(run, { result: "failed", exit_code: 255 });
  const { fence } = await cluster.acquire(LOCK, party);
  const ending = { name: LOCK, fence, reason: WORD, holder_is_dead: true };
  await cluster.call("/v1/admin/locks/break", ending);
  await cluster.acquire(LOCK, party);
  await assert.rejects(cluster.acquire(LOCK));
  cluster.wait(LOCK, { metadata: party.metadata });
  await cluster.deadlock(
    ["a", "b"].map((id) => [
      `${id}/${WORD}`,
      { metadata: { host: id + WORD } },
    ]),
  );
  await cluster.cli("pause", `paused/${WORD}`, "--reason", WORD);
}

/** Gives the node's response large counts, long durations, and an API key with a long name. */
async function exaggerate(route) {
  const change = (name, value) => {
    if (COUNTS.test(name) && typeof value === "number") return LARGE;
    if (WAITS.test(name)) return LONG_MS;
    if (PAST.test(name) && value)
      return new Date(Date.parse(value) - LONG_MS).toISOString();
    return name === "key" ? WORD : value;
  };
  try {
    const response = await route.fetch();
    const json = JSON.parse(await response.text(), change);
    await route.fulfill({ response, json });
  } catch {
    // The tab has closed meanwhile.
  }
}

/** Runs in the page. Lists what lies beyond the sides of the window, or of the box that it is in. */
function overflows() {
  const boxes = ".tile, td, .card, .notice, .facts, dialog, nav a, body";
  const isCut = (element) => getComputedStyle(element).overflowX === "hidden";
  const found = [...document.querySelectorAll("html, dialog")]
    .filter((element) => element.scrollWidth > element.clientWidth)
    .map((element) => `${element.tagName} scrolls sideways`);
  const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  while (texts.nextNode()) {
    const { parentElement: parent, data } = texts.currentNode;
    const range = new Range();
    range.selectNode(texts.currentNode);
    const cutter = [parent, parent.parentElement].find(isCut);
    const { left, right, width } = (cutter ?? range).getBoundingClientRect();
    const box = parent.closest(boxes).getBoundingClientRect();
    if (width > 1 && (left < box.left - 1 || right > box.right + 1))
      found.push(`"${data}" leaves its box`);
  }
  return found;
}

async function assertFits(page) {
  const found = [];
  for (const width of WIDTHS) {
    await page.setViewportSize({ width, height: 640 });
    for (const what of await page.evaluate(overflows))
      found.push(`${width} px: ${what}`);
  }
  assert.deepEqual(found, [], `${page.url()}\n${found.join("\n")}`);
}

function withPage(route, use) {
  const start = (page) => isLive(page).then(() => use(page));
  return withTab(context, `${cluster.url()}/ui${route}`, start, /net::ERR_/);
}

test("a job's page and its dialog fit a narrow screen", () =>
  withPage(`#/job?name=${JOB}`, async (page) => {
    await tile(page, "Last failure", String.raw`\d+\s\w+.*ago`).waitFor();
    await assertFits(page);
    await button(page, "Pause…").click();
    await assertFits(page);
  }));

test("a lock's page and its dialog fit a narrow screen", () =>
  withPage(`#/lock?name=${LOCK}`, async (page) => {
    await row(page, "Waiters").waitFor();
    await assertFits(page);
    await button(page, "Break…").click();
    await assertFits(page);
  }));

test("the other views fit a narrow screen", () =>
  withPage("#/cluster", async (page) => {
    await assertFits(page);
    for (const [route, table] of [
      ["#/overview", "Trouble"],
      ["#/locks?state=waiting", "Queues"],
      [`#/lock?name=a/${WORD}`, "Chain"],
      ["#/jobs", "Jobs"],
      [`#/locks?q=${WORD}`, "Locks"],
      ["#/activity", "Activity"],
      ["#/top", "Top by lock"],
    ]) {
      await go(page, route);
      await row(page, table).first().waitFor();
      await assertFits(page);
    }
  }));

test("a warning and unknown counts fit a narrow screen", () =>
  withPage("#/locks", async (page) => {
    await page.route(/v1\/(admin\/cluster|locks\/waiting)/, (route) =>
      route.abort(),
    );
    await tile(page, "All holds", "Unknown").waitFor();
    await page.route(/\/v1\//, (route) => route.abort());
    await says(page, "Disconnected");
    // The page offers this to a user with an API key.
    await page
      .locator("#sign-out")
      .evaluate((element) => (element.hidden = false));
    await assertFits(page);
  }));
