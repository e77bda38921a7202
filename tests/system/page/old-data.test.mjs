// The page says "Live" only while that is true, and shows what its node can't know as unknown. test_page.py runs it.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { launchBrowser, newContext } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";
import {
  assertAccessible,
  go,
  isLive,
  link,
  row,
  says,
  withTab,
} from "./tab.mjs";

const PHONE = { width: 320, height: 568 };
const FAILED_REQUESTS = /status of (403|503)|net::ERR_/;

let browser, context, cluster;

before(async () => {
  [browser, cluster] = await Promise.all([
    launchBrowser(),
    Cluster.start({ nodes: 1 }),
  ]);
  context = await newContext(browser, { timezoneId: "UTC" });
  await context.addInitScript(addControls);
  // This tab keeps the window open between the tests. A new window takes a second.
  await context.newPage();
});
after(() => Promise.all([browser?.close(), cluster?.stop()]));

/** Runs in the page, and gives a test control of its clocks and its visibility. */
function addControls() {
  let wall = Date.now;
  let monotonic = performance.now.bind(performance);
  let isHidden = false;
  const plus = (clock, ms) => () => clock() + ms;
  Date.now = () => wall();
  performance.now = () => monotonic();
  Object.defineProperty(document, "hidden", { get: () => isHidden });
  window.controls = {
    light: () => document.getElementById("connection").textContent,
    setHidden(value) {
      isHidden = value;
      document.dispatchEvent(new Event("visibilitychange"));
    },
    /** Only the wall clock goes on while a computer sleeps. */
    sleep(ms) {
      wall = plus(wall, ms);
    },
    pass(ms) {
      wall = plus(wall, ms);
      monotonic = plus(monotonic, ms);
    },
    stopClocks() {
      const stopped = (time) => () => time;
      wall = stopped(wall());
      monotonic = stopped(monotonic());
    },
    /** Fills `shown` with the light and the view after each change of the light. */
    record() {
      window.shown = [];
      const view = document.getElementById("view");
      const note = () => window.shown.push([this.light(), view.textContent]);
      const changes = { subtree: true, childList: true, characterData: true };
      const light = document.getElementById("connection");
      new MutationObserver(note).observe(light, changes);
    },
  };
}

/** Runs `use` once the view is live. */
function withPage(route, use, url = cluster.url()) {
  const start = (page) => isLive(page).then(() => use(page));
  return withTab(context, `${url}/ui${route}`, start, FAILED_REQUESTS);
}

async function whileFrozen(use) {
  await cluster.freeze(1);
  try {
    await use();
  } finally {
    await cluster.thaw(1);
  }
}

const banner = (page) => page.locator("#trouble");
const isNotLive = (page) =>
  page.waitForFunction(() => window.controls.light() !== "Live");

/** The time in the banner, once it also says `words`. */
async function lastCurrentTime(page, words) {
  return timeIn(await banner(page).filter({ hasText: words }).innerText());
}

function timeIn(text) {
  const time = text.match(/\d{4}-[\d-]+ [\d:]+ UTC/);
  assert.ok(time, `no time in "${text}"`);
  return Date.parse(time[0]);
}

test("a tab that was hidden is marked as old until its first answer", async () => {
  const first = await cluster.acquire("hidden", { owner: "ann" });
  await withPage("#/lock?name=hidden", async (page) => {
    await link(page, "Jobs").waitFor();
    await page.evaluate(() => window.controls.setHidden(true));
    await cluster.release(first);
    await cluster.acquire("hidden", { owner: "bob" });
    await whileFrozen(async () => {
      const frozenAt = Date.now();
      const [light, counts] = await page.evaluate(() => {
        window.controls.pass(35_000);
        window.controls.setHidden(false);
        return [
          window.controls.light(),
          document.querySelector("nav").innerText,
        ];
      });
      assert.notEqual(light, "Live");
      assert.equal(counts.match(/state not known/g).length, 3);
      assert.ok((await lastCurrentTime(page, "is old")) <= frozenAt);
      await assertAccessible(page);
    });
    await isLive(page);
    await row(page, "Holders", "bob").waitFor();
    assert.equal(await page.getByText("is old").count(), 0);
  });
});

test("what was loaded before the computer slept does not come back as live", () =>
  withPage("#/activity?q=asleep", async (page) => {
    await page.evaluate(() => window.controls.stopClocks());
    await cluster.release(await cluster.acquire("asleep", { owner: "cy" }));
    await page.evaluate(() => {
      window.controls.record();
      window.controls.sleep(3_600_000);
    });
    await page.waitForFunction(() => window.shown.at(-1)?.[0] === "Live");
    const shown = await page.evaluate(() => window.shown);
    assert.notEqual(shown[0][0], "Live");
    assert.match(shown.find(([light]) => light === "Live")[1], /asleep.*cy/);
  }));

test("an answer that was long on its way is not live", async () => {
  await cluster.acquire("late", { owner: "dee" });
  await withPage("#/lock?name=late", async (page) => {
    const hold = () =>
      new Promise((resolve) =>
        page.route(/v1\/locks\/history/, resolve, { times: 1 }),
      );
    const late = await hold();
    const next = hold();
    await page.evaluate(() => window.controls.sleep(60_000));
    await isNotLive(page);
    await late.continue();
    const quick = await next;
    assert.match(await banner(page).innerText(), /is old/);
    await quick.continue();
    await isLive(page);
  });
});

test("a healthy page stays live through changes of view and a look at another tab", () =>
  withPage("#/lock?name=calm", async (page) => {
    // However busy the machine is, no time passes for the page.
    await page.evaluate(() => window.controls.stopClocks());
    await page.waitForRequest(/v1\/locks\/history/);
    await page.waitForRequest(/v1\/locks\/history/);
    await page.evaluate(() => {
      window.controls.record();
      window.controls.setHidden(true);
      window.controls.pass(2000);
      window.controls.setHidden(false);
    });
    await go(page, "#/locks?q=calm");
    await says(page, "No held locks have “calm”");
    await go(page, "#/cluster");
    await row(page, "Members", "Leader").waitFor();
    assert.deepEqual(await page.evaluate(() => window.shown), []);
  }));

test("searching on and on does not keep a frozen node's rows live", () =>
  withPage("#/locks", (page) =>
    whileFrozen(async () => {
      await page.evaluate(() => {
        setInterval(() => {
          window.controls.pass(1000);
          location.hash = `#/locks?q=${Date.now()}`;
        }, 100);
      });
      await isNotLive(page);
      await says(page, "No data could be loaded");
    }),
  ));

test("a view that was refused says that it has stopped", () =>
  withPage("#/locks", async (page) => {
    const json = { error: { code: "forbidden", message: "not allowed" } };
    await page.route(/v1\/locks\/list/, (route) =>
      route.fulfill({ status: 403, json }),
    );
    assert.ok((await lastCurrentTime(page, "Refused")) <= Date.now());
    assert.match(await page.innerText("main"), /has stopped refreshing/);
  }));

test("on a phone, the warning stays in view and never covers the focus", async () => {
  const names = Array.from({ length: 12 }, (_, at) => `phone/${10 + at}`);
  await Promise.all(names.map((name) => cluster.acquire(name)));
  await withPage("#/locks?prefix=phone/", async (page) => {
    const isFocusClear = () => {
      const { top, bottom } = document.activeElement.getBoundingClientRect();
      const mark = document.getElementById("trouble").getBoundingClientRect();
      return top >= mark.bottom && bottom <= innerHeight;
    };
    await page.setViewportSize(PHONE);
    await link(page, "phone/16").evaluate((element) => {
      element.focus();
      element.scrollIntoView();
    });
    await page.route(/\/v1\//, (route) => route.abort());
    await lastCurrentTime(page, "Disconnected");
    const { y, height } = await banner(page).boundingBox();
    assert.ok(y >= 0 && y + height < PHONE.height / 5, `at ${y}+${height}`);
    await page.waitForFunction(isFocusClear);
    for (let presses = 0; presses < 4; presses += 1) {
      await page.keyboard.press("Shift+Tab");
      assert.ok(await page.evaluate(isFocusClear));
    }
    await assertAccessible(page);
  });
});

test("the time of a long search's results stays in view", async () => {
  const names = Array.from({ length: 12 }, (_, at) => `long/${10 + at}`);
  await Promise.all(names.map((name) => cluster.acquire(name)));
  await withPage("#/cluster", async (page) => {
    await page.setViewportSize(PHONE);
    // A node stops after some 25,000 names. This makes it seem to stop once, before the first.
    const json = { locks: [], next: "a" };
    await page.route(
      ({ searchParams: query }) =>
        query.has("contains") && !query.has("after") && !query.has("has"),
      (route) => route.fulfill({ json }),
    );
    await go(page, "#/locks?q=long/");
    const note = page.getByText("These results are from");
    const { y, height } = await note.boundingBox();
    assert.ok(y >= 0 && y + height <= PHONE.height + 1, `at ${y}+${height}`);
    await assertAccessible(page);
  });
});

test("the lag of a dead leader is unknown", async (t) => {
  const three = await Cluster.start();
  t.after(() => three.stop());
  const former = await three.leader();
  await three.kill(former);
  await three.cli("acquire", "later", "--ttl", "10m", "--timeout", "60s");
  const { leader } = await three.call("/v1/admin/cluster");
  const use = async (page) => {
    const dead = row(page, "Members", `Node ${former}`, "Unreachable");
    // Its round trip, log sync and clock skew are unknown too.
    await dead.filter({ hasText: /(Unknown){4}/ }).waitFor();
    await row(page, "Members", "this node", /0 entries/).waitFor();
    await assertAccessible(page);
  };
  await withPage("#/cluster", use, three.url(leader));
});

test("reads without a quorum don't count as current answers", async (t) => {
  const three = await Cluster.start();
  t.after(() => three.stop());
  await three.acquire("kept");
  const use = async (page) => {
    await three.kill(2);
    await three.kill(3);
    const killedAt = Date.now();
    await says(page, "own copy");
    const ownCopy = await banner(page).innerText();
    await assertAccessible(page);

    // A node refuses the stale reads of an API key once it has had no quorum for a minute.
    await page.waitForResponse(/history.*consistency=stale/);
    const json = { error: { code: "no_leader", message: "no leader" } };
    await page.route(/consistency=stale/, (route) =>
      route.fulfill({ status: 503, json }),
    );
    const time = await lastCurrentTime(page, /No quorum.*is old/s);
    assert.ok(time <= killedAt, `${time - killedAt} ms after the kill`);
    assert.equal(timeIn(ownCopy), time);

    // A rate takes two readings, and the third shows that the second was drawn.
    await go(page, "#/cluster");
    for (let readings = 0; readings < 3; readings += 1)
      await page.waitForResponse(/metrics$/);
    const grants = page.locator(".chart", { hasText: "Grants" });
    assert.equal(await grants.locator(".legend").innerText(), "latest –");
  };
  await withPage("#/lock?name=kept", use, three.url(1));
});
