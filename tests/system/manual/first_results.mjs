// Checks in Chromium what the manual's search shows first for the words that newcomers try. Usage: first_results.mjs SITE_URL

import assert from "node:assert/strict";

import { launchBrowser, newContext } from "../page/browser.mjs";

const EXPECTED = {
  "leader election": "docs/recipes.html#leader-election",
  mutex: "docs/kinds-of-locks.html#mutex",
  "read write lock": "docs/kinds-of-locks.html#read-write-lock",
  "quick start": "README.html#quick-start",
  "getting started": "docs/tutorial.html#getting-started-run-a-cluster",
  "high availability":
    "docs/faq.html#how-many-nodes-do-i-need-for-high-availability",
  rwlock: "docs/kinds-of-locks.html#read-write-lock",
  troubleshooting: "docs/operations.html#troubleshooting",
};

const [site] = process.argv.slice(2);
const browser = await launchBrowser();
const context = await newContext(browser, { offline: true });
const page = await context.newPage();

const found = {};
for (const words of Object.keys(EXPECTED)) {
  await page.goto(`${site}/index.html?search=${encodeURIComponent(words)}`);
  const first = page.locator("#mdbook-searchresults a").first();
  const target = await first.getAttribute("href");
  // The query has the words to highlight.
  found[words] = target.replace(/\?[^#]*/, "");
}
await browser.close();
assert.deepEqual(found, EXPECTED);
