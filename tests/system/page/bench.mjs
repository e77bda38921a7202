// Measures the time from the start of a navigation until the first screen, the overview, is painted, in a new tab.
// Then it measures the latency of renewals at one node, without and with open pages.
//
//   python3 -m tests.bench page

import { launchBrowser, newContext } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";

const RUNS = 5;
const RENEWING_MS = 5000;
/** The search finds nothing, so it reads as many names as it may. */
const VIEWS = ["overview", "locks", "locks?q=nothing", "activity", "cluster"];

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
await Promise.all([browser.close(), cluster.stop()]);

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
