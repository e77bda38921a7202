// The page's account of why clients wait: facts, guesses, refusals and the timeline. test_page.py runs it.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { launchBrowser, newContext } from "./browser.mjs";
import { Cluster, waitedFor } from "./cluster.mjs";
import {
  assertAccessible,
  go,
  link,
  names,
  row,
  says,
  tile,
  withTab,
} from "./tab.mjs";

let browser;
let context;
let cluster;

before(async () => {
  browser = await launchBrowser();
  context = await newContext(browser);
  cluster = await Cluster.start({ nodes: 1 });
});
after(() => Promise.all([browser?.close(), cluster?.stop()]));

const withPage = (route, ...rest) =>
  withTab(context, `${cluster.url()}/ui${route}`, ...rest);
const by = (host) => ({
  metadata: { host, pid: "7", program: "python3", program_script: "<b>.py" },
});
const pause = (name) =>
  cluster.call("/v1/admin/locks/pause", { name, reason: "a sale" });
const assertAbsent = async (page, pattern) =>
  assert.doesNotMatch(await page.innerText("main"), pattern);

/** A request waits for `name`, whose holder waits for `next`. The mark `?` makes that a guess. */
async function chain(name, next, mark = "") {
  const { fence } = await cluster.acquire(name, by(name));
  cluster.wait(next, { holds: `${fence}${mark}`, ...by(name) });
  cluster.wait(name, { holds: "none", ...by("shop") });
}

/** Runs `use` with the overview of a new node. Each of `queues` is a lock's name, its wait in seconds, and its waiters. */
async function withQueues(t, queues, use) {
  const node = await Cluster.start({ nodes: 1 });
  t.after(() => node.stop());
  for (const [name, seconds, count = 1] of queues) {
    await node.acquire(name);
    for (let sent = 0; sent < count; sent += 1)
      node.wait(name, waitedFor(seconds));
    const get = () => node.call(`/v1/locks/get?name=${name}`);
    while ((await get()).waiters.length < count) await sleep(10);
  }
  await withTab(context, `${node.url()}/ui`, use);
}

test("a short wait needs no attention", (t) =>
  withQueues(t, [["busy", 0, 5]], async (page) => {
    const warnings = page.locator(".warn, .bad");
    await tile(page, "Locks waited for", 1).waitFor();
    assert.equal(await warnings.count(), 0);
    await says(page, "Nothing needs attention");
    await link(page, "Locks").click();
    await tile(page, "Waited for", 1).waitFor();
    assert.equal(await warnings.count(), 0);
  }));

test("a long queue does not take the row of a longer wait", (t) => {
  const queues = [
    ["a", 300],
    ["b", 200],
    ["c", 93],
    ["d", 80],
    ["full", 61, 3],
    ["busy", 0, 5],
  ];
  return withQueues(t, queues, async (page) => {
    await link(page, "All 6 locks with waiters").waitFor();
    assert.deepEqual(await names(page, "Trouble"), ["a", "b", "c", "full"]);
    assert.equal(await page.locator(".tile.warn").count(), 1);
    await link(page, "Locks (5 with a long wait)").click();
    await says(page, "The list begins with 5 of the locks that have waiters");
  });
});

// This is the first test of the shared cluster, because it needs one without waiters.
test("refusals and expiries raise no alarm, and end the claim that all is well", async () => {
  for (const id of [17, 18])
    await cluster.acquire(`mail/user-${id}`, { ttl_ms: 100 });
  await cluster.acquire("poll/<b>");
  await assert.rejects(cluster.acquire("poll/<b>"));
  const use = async (page) => {
    await row(page, "Refusals", /^Refusals1 × poll\/<b>–$/).waitFor();
    await row(
      page,
      "Refusals",
      /^Expiries.*user-1\d2 × mail\/user-\*$/,
    ).waitFor();
    await assertAbsent(page, /needs attention/i);
    assert.equal(await page.locator("main :is(.warn, .bad)").count(), 0);
    await assertAccessible(page);

    let requests = 0;
    const json = { error: { code: "overloaded", message: "" } };
    await page.route(/locks\/top/, (route) => {
      requests += 1;
      return route.fulfill({ status: 503, json });
    });
    await page.reload();
    await says(page, "These are not known");
    await assertAbsent(page, /needs attention/i);
    await page.waitForResponse(/locks\/waiting/);
    assert.equal(requests, 1);
  };
  await withPage("", use, /status of 503/);
});

test("only a certain cycle is called a deadlock", async () => {
  await cluster.deadlock(
    ["a", "b"].map((id) => [`maybe/${id}`, { holds: "?", ...by(id) }]),
  );
  await cluster.deadlock([["self", by("c")]]);
  await withPage("", async (page) => {
    await link(page, "Locks (1 deadlock and 1 possible deadlock)").waitFor();
    await row(
      page,
      "Trouble",
      /Deadlock.*holds self and waits for it too/,
    ).waitFor();
    await row(
      page,
      "Trouble",
      /Possible deadlock.*may wait for maybe/,
    ).waitFor();
    await go(page, "#/lock?name=self");
    await says(page, /Deadlock\..*break its hold/);
    await go(page, "#/lock?name=maybe/a");
    await says(page, /Possible deadlock\..*only a guess/);
    await assertAbsent(page, /No end|break its hold/);
  });
});

test("the guessed tail of a chain is shown as a guess", async () => {
  await cluster.acquire("backup", by("db-1"));
  await chain("guessed", "backup", "?");
  await chain("known", "guessed");
  await withPage("#/lock?name=known", async (page) => {
    await says(page, /Blocked by python3 <b>.py \(guessed, .* A guess: .*db-1/);
    await row(page, "Chain", /backup Guess/).waitFor();
    await row(page, "Waiters", "python3 <b>.py · pid 7").waitFor();
    await assertAbsent(page, /in the end|guessed Guess|program_script/);
    await assertAccessible(page);
  });
});

test("a chain that ends at a pause or an unused hold blames no program", async () => {
  const { token } = await cluster.acquire("kept");
  await cluster.call("/v1/locks/renew", {
    name: "kept",
    token,
    ttl_ms: 600_000,
    done: true,
  });
  const { fence } = await cluster.acquire("broken");
  await cluster.call("/v1/admin/locks/break", {
    name: "broken",
    fence,
    reason: "hung",
  });
  await pause("paused");
  const ends = {
    kept: "kept, which is kept because its work is done",
    broken: "broken, which is in its cooldown after a break",
    paused: "the pause of paused",
  };
  for (const name of Object.keys(ends)) await chain(`to/${name}`, name);
  await withPage("#/locks?state=waiting", async (page) => {
    for (const [name, end] of Object.entries(ends))
      await row(page, "Queues", `to/${name}`, `by ${end}.`).waitFor();
    await go(page, "#/lock?name=to/paused");
    await row(page, "Chain", "paused Paused").waitFor();

    await pause("to/kept");
    await go(page, "#/lock?name=to/kept");
    await says(page, "Nobody new gets this lock");
    await assertAbsent(page, /Blocked/);
  });
});

test("the timeline names its clients, and its axis spans only their holds", async () => {
  for (let id = 1; id <= 9; id += 1) {
    const lock = await cluster.acquire("short", by(`ci-${id}`));
    await sleep(10);
    await cluster.release(lock);
  }
  await withPage("#/lock?name=short", async (page) => {
    await row(page, "History", "ci-9").waitFor();
    const labels = await page.locator(".timeline bdi").allTextContents();
    assert.deepEqual(labels.slice(0, 2), ["2 others", "ci-3 · python3 <b>.py"]);
    const axis = await page.locator(".ticks").boundingBox();
    const first = await page.locator(".timeline rect").first().boundingBox();
    const last = await page.locator(".timeline rect").last().boundingBox();
    assert.ok(Math.abs(last.x + last.width - first.x - axis.width) < 8);
    assert.match(await page.innerText(".ticks"), /:\d\d\.\d{3}/);
  });
});

test("a released hold is shown until its last step ends", async (t) => {
  const node = await Cluster.start({ nodes: 1 });
  t.after(() => node.stop());
  const hold = { name: "deploy/shop", owner: "acme/shop/1042" };
  const step = (change) => node.call("/v1/locks/step", { ...hold, ...change });
  const id = randomBytes(16).toString("hex");
  const { fence } = await node.acquire(hold.name, hold);
  await step({ begin: id });
  node.wait(hold.name, { ...waitedFor(300), ...by("next") });

  const url = `${node.url()}/ui#/lock?name=${hold.name}`;
  await withTab(context, url, async (page) => {
    await row(page, "Holders", hold.owner, "Held").waitFor();
    await assertAbsent(page, /its steps/);

    await step({ release: fence });
    const released = [hold.owner, "Released", "held until its steps end"];
    await row(page, "Holders", ...released).waitFor();
    await assertAccessible(page);
    await go(page, "#/overview");
    await says(page, "is released, and ends with its running steps");
    await go(page, "#/locks");
    await row(page, "Locks", ...released).waitFor();

    await step({ end: id });
    await row(page, "Locks", "next", "Held").waitFor();
    await assertAbsent(page, /its steps/);
  });
});
