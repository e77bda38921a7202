// Measures the time from the start of a navigation until the first screen, the overview, is painted, in a new tab.
// Then it measures the latency of renewals at one node, without and with open pages.
// Then it times each view while one lock has 1,000 holders and 1,000 waiters.
//
//   python3 -m tests.bench page

import { setTimeout as sleep } from "node:timers/promises";

import { launchBrowser, newContext } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";

const RUNS = 5;
const RENEWING_MS = 5000;
/** The search finds nothing, so it reads as many names as it may. */
const VIEWS = ["overview", "locks", "locks?q=nothing", "activity", "cluster"];
const CROWD = 1000;
const CROWDED_VIEWS = [
  "overview",
  "locks",
  "lock?name=crowd",
  `lock?name=crowd&label=web-${CROWD - 1}`,
  "locks?state=waiting",
  "top",
  "activity",
];
const REDRAWING_MS = 3000;

const count = Number(process.argv[2]);

const [browser, cluster] = await Promise.all([
  launchBrowser(),
  Cluster.start(),
]);
// A new window keeps the browser busy for a while, so it opens before the measurement.
const context = await newContext(browser);
await context.newPage();

await cluster.batch(
  "acquire",
  Array.from({ length: count }, (_, index) => ({
    name: `orders/${index}`,
    ttl_ms: 3_600_000,
    metadata: { host: `web-${index % 100}`, program: "worker" },
  })),
);

const leader = await cluster.leader();
for (const id of cluster.ids) {
  const times = [];
  while (times.length < RUNS)
    times.push(await firstScreenMs(`${cluster.url(id)}/ui`));
  const role = id === leader ? "leader" : "follower";
  console.log(
    `${count} locks, node ${id} (${role}): first screen after ${times.join(", ")} ms`,
  );
}
const { name, token } = await cluster.acquire("renewed");
for (const views of [[], VIEWS, [], VIEWS]) {
  const pages = await Promise.all(views.map(openView));
  console.log(`${views.length} open pages: renewals take ${await renewals()}`);
  await Promise.all(pages.map((page) => page.close()));
}
await timeCrowdedViews();
await Promise.all([browser.close(), cluster.stop()]);

async function timeCrowdedViews() {
  await crowdLock("crowd");
  for (const view of CROWDED_VIEWS) {
    const times = [];
    while (times.length < RUNS)
      times.push(await firstScreenMs(`${cluster.url()}/ui#/${view}`));
    console.log(
      `${CROWD} holders and ${CROWD} waiters, ${view}: first screen after ${times.join(", ")} ms, ` +
        `longest frame ${await longestFrameMs(view)} ms`,
    );
  }
}

/** Gives a semaphore as many past holders, holders and waiters as it has permits. */
async function crowdLock(name) {
  const requests = Array.from({ length: CROWD }, (_, index) => ({
    name,
    limit: CROWD,
    ttl_ms: 3_600_000,
    metadata: { host: `web-${index}`, program: "worker" },
  }));
  const past = await cluster.batch("acquire", requests);
  await cluster.batch(
    "release",
    past.map(({ token }) => ({ name, token })),
  );
  await cluster.batch("acquire", requests);
  for (const request of requests) cluster.wait(name, request);
  while ((await cluster.call("/v1/locks/waiting")).waiting < CROWD)
    await sleep(100);
}

/** The longest time for which the redraws of an open view keep the page from responding. */
async function longestFrameMs(view) {
  const page = await openView(view);
  await page.locator("tbody tr").first().waitFor();
  const ms = await page.evaluate(async (forMs) => {
    const frame = () => new Promise(requestAnimationFrame);
    const start = await frame();
    let longest = 0;
    for (let last = start; last < start + forMs;) {
      const now = await frame();
      longest = Math.max(longest, now - last);
      last = now;
    }
    return longest;
  }, REDRAWING_MS);
  await page.close();
  return Math.round(ms);
}

async function openView(view) {
  const page = await context.newPage();
  await page.goto(`${cluster.url(cluster.ids[0])}/ui#/${view}`);
  return page;
}

async function renewals() {
  const [times, end] = [[], performance.now() + RENEWING_MS];
  for (let sent = performance.now(); sent < end; sent = performance.now()) {
    await cluster.call("/v1/locks/renew", { name, token });
    times.push(performance.now() - sent);
  }
  times.sort((a, b) => a - b);
  const at = (share) => times[Math.floor(times.length * share)].toFixed(1);
  return `${at(0.5)} ms at p50, ${at(0.99)} ms at p99`;
}

async function firstScreenMs(url) {
  const page = await context.newPage();
  await page.addInitScript(() => {
    window.firstScreen = new Promise((resolve) => {
      // A timer that is set in an animation frame runs after that frame is painted.
      const check = () =>
        document.querySelector("tbody tr")
          ? setTimeout(() => resolve(performance.now()))
          : requestAnimationFrame(check);
      requestAnimationFrame(check);
    });
  });
  await page.goto(url);
  const ms = await page.evaluate(() => window.firstScreen);
  await page.close();
  return Math.round(ms);
}
