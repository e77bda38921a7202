// A tab for a test, the parts of the page that tests look for, and the check for accessibility.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";

const AXE = readFileSync(
  createRequire(import.meta.url).resolve("axe-core/axe.min.js"),
  "utf8",
);

/**
 * Runs `use` with a tab that shows `url`. Then fails if the page logged an error, which includes a violation of its
 * CSP, or if it called another origin. Chromium also logs failed requests: `failures` matches the expected ones. A 404
 * of the API is always expected, because it is the answer for a free lock and for a lock that is not a job's.
 */
export async function withTab(context, url, use, failures = /^$/) {
  const page = await context.newPage();
  const problems = [];
  page.on("pageerror", (error) => problems.push(error.stack));
  page.on("dialog", (dialog) => problems.push(`a dialog: ${dialog.message()}`));
  page.on("console", (message) => {
    const isAbsent =
      message.text().includes("status of 404") &&
      /\/v1\/(locks|jobs)\/get\?/.test(message.location().url);
    if (
      message.type() === "error" &&
      !isAbsent &&
      !failures.test(message.text())
    )
      problems.push(`${message.text()} (${message.location().url})`);
  });
  page.on("request", (sent) => {
    const isOwn =
      new URL(sent.url()).origin === new URL(page.url()).origin ||
      sent.isNavigationRequest();
    if (!isOwn || sent.url().includes("lsk_"))
      problems.push(`a request to ${sent.url()}`);
  });
  try {
    await page.goto(url);
    await use(page);
  } catch (error) {
    throw new Error(
      `${error.message}\n${[...new Set(problems)].join("\n")}\nThe page shows:\n${await page.innerText("body")}`,
      { cause: error },
    );
  } finally {
    await page.close();
  }
  assert.deepEqual(problems, []);
}

/** Fails if axe-core finds anything in what the tab shows. In the dark scheme, only the colours differ. */
export async function assertAccessible(page) {
  if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(AXE);
  const dark = { runOnly: ["color-contrast", "link-in-text-block"] };
  for (const [colorScheme, rules] of Object.entries({ dark, light: {} })) {
    await page.emulateMedia({ colorScheme });
    const found = await page.evaluate(async (rules) => {
      // To preload, axe would fetch the style sheet again.
      const options = { ...rules, preload: false, resultTypes: ["violations"] };
      const { violations } = await window.axe.run(options);
      return violations.flatMap(({ id, nodes }) =>
        nodes.map((node) => `${id}: ${node.html}: ${node.failureSummary}`),
      );
    }, rules);
    assert.deepEqual(found, [], `${colorScheme}:\n${found.join("\n")}`);
  }
}

export const rows = (page, table) =>
  page.getByRole("table", { name: table }).locator("tbody tr");
export const row = (page, table, ...texts) =>
  texts.reduce(
    (found, hasText) => found.filter({ hasText }),
    rows(page, table),
  );
export const names = (page, table = "Locks") =>
  rows(page, table).locator("td:first-child a").allTextContents();
export const link = (page, name) =>
  page.getByRole("link", { name, exact: true });
export const button = (page, name) =>
  page.getByRole("button", { name, exact: true });
export const tile = (page, label, value) =>
  page.locator(".tile", { hasText: new RegExp(`^${label}${value ?? ""}`) });
export const says = (page, text) => page.getByText(text).first().waitFor();
export const isLive = (page) =>
  page.getByText("Live", { exact: true }).waitFor();
/** Shows another view without a reload. */
export const go = (page, route) =>
  page.evaluate((hash) => (location.hash = hash), route);
