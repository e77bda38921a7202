// Checks in Chromium that no page cuts off a table or a diagram. Usage: layout.mjs WIDTH_PX PAGE_URL...

import assert from "node:assert/strict";

import { launchBrowser, newContext } from "../page/browser.mjs";

const [width, ...urls] = process.argv.slice(2);
const browser = await launchBrowser();
const viewport = { width: Number(width), height: 800 };
const context = await newContext(browser, { viewport, offline: true });
const page = await context.newPage();

const tablesAndImages = page.locator("main :is(.table-wrapper, p:has(img))");
const diagrams = page.locator("pre code", { hasText: /[─│]/ });
const cutOff = [];
for (const url of urls) {
  await page.goto(url);
  const starts = await tablesAndImages
    .or(diagrams)
    .evaluateAll((boxes) =>
      boxes
        .filter((box) => box.scrollWidth > box.clientWidth)
        .map((box) => box.textContent.trim().slice(0, 40)),
    );
  cutOff.push(...starts.map((start) => `${url}: ${start}`));
}
await browser.close();
assert.deepEqual(cutOff, []);
