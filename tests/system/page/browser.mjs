// Chromium, for the page's tests and scripts. browser.py provides it, playwright-core and axe-core.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { delimiter, join } from "node:path";
import { fileURLToPath } from "node:url";

// Unlike `import`, `require` looks in NODE_PATH.
const { chromium } = createRequire(import.meta.url)("playwright-core");

const UI = new URL("../../../crates/lockstead-server/ui/", import.meta.url);

export function launchBrowser() {
  const executablePath = process.env.PATH.split(delimiter)
    .map((folder) => join(folder, "chromium"))
    .find(existsSync);
  assert.ok(executablePath, "chromium is not on the PATH");
  const args = [
    "--disable-gpu",
    "--disable-quic",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
  ];
  return chromium.launch({ executablePath, args });
}

/** A browser context. It accepts the certificate of a test cluster. */
export async function newContext(browser, options) {
  const context = await browser.newContext({
    ignoreHTTPSErrors: true,
    ...options,
  });
  context.setDefaultTimeout(60_000);
  if (process.env.UI_FROM_TREE) await serveFromTree(context);
  return context;
}

/** Takes the page's files from the working tree, so that a change needs no build. The node still sets the CSP. */
function serveFromTree(context) {
  return context.route(/\/ui(\/[\w.-]+)?$/, async (route) => {
    const [, file] = route
      .request()
      .url()
      .split(/\/ui\/(?=[^/]+$)/);
    const path = fileURLToPath(new URL(file ?? "index.html", UI));
    const response = file ? undefined : await route.fetch();
    await route.fulfill({ response, path });
  });
}

export async function signIn(page, key) {
  await page.getByLabel("API key").fill(key);
  await page.getByRole("button", { name: "Sign in" }).click();
}
