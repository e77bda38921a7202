// Names beyond ASCII: how the page shows them, and how its search finds them. test_page.py runs it.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, before, test } from "node:test";

import { launchBrowser, newContext } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";
import {
  assertAccessible,
  go,
  link,
  names,
  row,
  rows,
  says,
  withTab,
} from "./tab.mjs";

/** Each case has a description and the parts of a name. Every second part must be escaped, also on a terminal. */
const CASES = JSON.parse(
  readFileSync(new URL("../../support/names.json", import.meta.url), "utf8"),
);
const TYPED = [
  "odd/👩\u200d💻 dev",
  "odd/1\ufe0f\u20e3 first",
  "odd/🏴\u{e0067}\u{e0062}\u{e0073}\u{e0063}\u{e0074}\u{e007f}",
  "odd/می\u200cخواهم",
  "odd/山田\u3000太郎",
  "odd/C:\\temp",
];

let browser;
let context;
let cluster;

before(async () => {
  browser = await launchBrowser();
  context = await newContext(browser);
  cluster = await Cluster.start({ nodes: 1 });
});
after(() => Promise.all([browser?.close(), cluster?.stop()]));

const withPage = (route, use) =>
  withTab(context, `${cluster.url()}/ui${route}`, use);
const lockRoute = (name) => `#/lock?name=${encodeURIComponent(name)}`;
const escapes = (part) =>
  part.replace(/./gsu, (character) => {
    const hex = character.codePointAt(0).toString(16).padStart(4, "0");
    const long = hex.length > 4 ? `\\u{${hex}}` : `\\u${hex}`;
    return { "\n": "\\n", "\t": "\\t" }[character] ?? long;
  });

/** Selects the name in the heading of a lock's page with the mouse, and pastes it into the search. */
async function copyToSearch(page, name) {
  await go(page, lockRoute(name));
  await rows(page, "Holders").waitFor();
  await page.locator("h1 bdi").click({ clickCount: 3 });
  await page.keyboard.press("ControlOrMeta+C");
  await page.keyboard.press("/");
  await page.keyboard.press("ControlOrMeta+V");
  await says(page, "Free locks are not listed here");
}

test("a name is escaped only where a terminal escapes it too", async () => {
  await withPage("#/locks", async (page) => {
    for (const [about, parts] of CASES) {
      const asked = page.waitForRequest((request) => {
        const { searchParams } = new URL(request.url());
        return searchParams.get("name") === parts.join("");
      });
      await go(page, lockRoute(parts.join("")));
      await asked;
      const shown = parts.map((part, at) => (at % 2 ? escapes(part) : part));
      const marked = await page.locator("h1 .escape").allTextContents();
      assert.equal(await page.textContent("h1"), shown.join(""), about);
      assert.equal(
        marked.join(""),
        shown.filter((_, at) => at % 2).join(""),
        about,
      );
      assert.ok((await page.title()).includes(shown.join("")), about);
    }
  });
});

test("a name that is shown as typed can be pasted into the search", async () => {
  for (const name of TYPED) await cluster.acquire(name);
  await withPage("#/locks", async (page) => {
    for (const name of TYPED) {
      await copyToSearch(page, name);
      assert.equal(await page.inputValue("#search"), name);
      assert.deepEqual(await names(page), [name]);
    }
  });
});

test("a tooltip shows a host as typed", async () => {
  const host = "山田\u3000太郎";
  await cluster.acquire("tip", { metadata: { host } });
  await withPage(lockRoute("tip"), async (page) => {
    const tip = page.locator("main svg title", { hasText: "山田" }).first();
    assert.ok((await tip.textContent()).includes(host));
  });
});

test("a pasted name with escapes leads to the real lock, and its look-alike is named as one", async () => {
  const name = "twin/a\u200bb\n\u{e0041} ";
  await cluster.acquire(name, { owner: "the real one" });
  await withPage("#/locks", async (page) => {
    await copyToSearch(page, name);
    const offers = page.locator("[data-key=elsewhere]");
    assert.match(
      await offers.innerText(),
      /two locks that look alike: twin.* has invisible characters, and twin/,
    );
    await assertAccessible(page);
    await offers.locator("a.name").first().click();
    await row(page, "Holders", "the real one").waitFor();

    await page.goBack();
    await link(page, "Search for the invisible characters instead").click();
    await row(page, "Locks", "the real one").waitFor();

    await page.fill("#search", String.raw`twin/a\u{200b}b`);
    await link(page, "Search for the invisible characters instead").click();
    await row(page, "Locks", "the real one").waitFor();
  });
});

test("the search ignores case beyond ASCII, in the node and in the page", async () => {
  const searches = {
    équipe: "Équipe été/1",
    ΟΔΟΣ: "οδοστρωτήρας",
    STRASSE: "straße",
  };
  for (const name of Object.values(searches)) {
    await cluster.acquire(name);
    cluster.wait(name);
  }
  // The node filters the list of all locks, and the page that of the queues.
  const lists = { Locks: "", Queues: "&state=waiting" };
  for (const [q, name] of Object.entries(searches)) {
    const query = `contains=${encodeURIComponent(q)}`;
    const { locks } = await cluster.call(`/v1/locks/list?${query}`);
    assert.deepEqual(
      locks.map((lock) => lock.name),
      [name],
    );
    for (const [table, state] of Object.entries(lists))
      await withPage(`#/locks?q=${q}${state}`, async (page) => {
        await row(page, table, name).waitFor();
        assert.equal(await rows(page, table).count(), 1);
      });
  }
});
