// A reader who searches the manual in Chromium, and opens a result. Usage: search.mjs SITE_URL WIDTH_PX

import assert from "node:assert/strict";

import { launchBrowser, newContext } from "../page/browser.mjs";

// Each search starts on the page that the last one found, so the links are tried from three depths of folders.
const SEARCHES = [
  ["full disk", "docs/operations.html"],
  ["apscheduler", "crates/clients/python/README.html"],
  ["fencing token", "docs/guarantees.html"],
];

const [site, width] = process.argv.slice(2);
const browser = await launchBrowser();
const viewport = { width: Number(width), height: 800 };
const context = await newContext(browser, { viewport, offline: true });
const page = await context.newPage();

const problems = [];
page.on("pageerror", (error) => problems.push(error.message));
page.on("request", (request) => {
  if (!request.url().startsWith(site)) problems.push(request.url());
});

await page.goto(`${site}/index.html`);
for (const [words, path] of SEARCHES) {
  await page.locator("#mdbook-search-toggle").click();
  await page.getByRole("searchbox").pressSequentially(words);
  const firstFive = page.locator("#mdbook-searchresults li:nth-child(-n+5)");
  await firstFive.locator(`a[href*="${path}"]`).first().click();
  await page.waitForURL((url) => url.href.startsWith(`${site}/${path}`));

  const excess = await page
    .locator(".content")
    .evaluate((content) => content.scrollWidth - content.clientWidth);
  assert.equal(excess, 0, `${path} is wider than the window`);
}
assert.deepEqual(problems, []);
await browser.close();
