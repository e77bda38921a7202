// Measures the time from the start of a navigation until the first screen, the overview, is painted, in a new tab.
//
//   .ci/page bench [LOCKS]        100,000 locks by default

import { launchBrowser, newContext } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";

const RUNS = 5;

const count = Number(process.argv[2] ?? 100_000);
if (!Number.isInteger(count) || count < 1) {
  console.error(
    `bench: the number of locks must be a positive integer, not "${process.argv[2]}"`,
  );
  process.exit(2);
}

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
await Promise.all([browser.close(), cluster.stop()]);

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
