// The built-in web page, in Chromium, against real nodes. test_page.py runs it.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, request } from "node:http";
import { after, before, describe, test } from "node:test";

import { launchBrowser, newContext, signIn } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";
import {
  assertAccessible,
  button,
  go,
  isLive,
  link,
  names,
  row,
  says,
  tile,
  withTab,
} from "./tab.mjs";

let browser, context, cluster, secure;

before(async () => {
  [browser, cluster, secure] = await Promise.all([
    launchBrowser(),
    Cluster.start(),
    Cluster.start({ nodes: 1, secure: true }),
  ]);
  context = await newContext(browser);
  // This tab keeps the window open between the tests. A new window takes a second.
  await context.newPage();
});
after(() => Promise.all([browser?.close(), cluster?.stop(), secure?.stop()]));

const withPage = (...rest) => withTab(context, ...rest);

/** Serves HTTP on a free port until the test ends, and gives the port. */
async function serve(t, handler) {
  const server = createServer(handler).listen(0, "127.0.0.1");
  t.after(() => server.close());
  await once(server, "listening");
  return server.address().port;
}

test("a grant appears without a reload, and leaves the focus and the selection alone", () =>
  withPage(`${cluster.url()}/ui`, async (page) => {
    await says(page, "lockstead exec demo");
    await says(page, "Nothing needs attention");
    assert.ok(
      (await page.innerText("header")).includes(new URL(page.url()).host),
    );
    await cluster.acquire("live/b", {
      metadata: { host: "web-3", ticket: "T-7" },
    });
    await row(
      page,
      "Locks",
      "live/b",
      "web-3",
      "ticket=T-7",
      /9\u00a0min\u00a0\d+\u00a0s/,
    ).waitFor();
    await link(page, "live/b").focus();
    await link(page, "live/b").selectText();

    await cluster.acquire("live/a");
    await link(page, "live/a").waitFor();
    const kept = await page.evaluate(() => [
      document.activeElement.textContent,
      String(getSelection()),
    ]);
    assert.deepEqual(kept, ["live/b", "live/b"]);
  }));

test("the search and the page of the list are in the URL", async () => {
  const many = Array.from({ length: 55 }, (_, index) => `many/${100 + index}`);
  await Promise.all(many.map((name) => cluster.acquire(name)));
  await cluster.release(await cluster.acquire("many/", { owner: "ann" }));
  await withPage(`${cluster.url()}/ui`, async (page) => {
    await isLive(page);
    await page.keyboard.press("/");
    await page.keyboard.type("many/");
    await link(page, "many/").waitFor();
    assert.deepEqual(await names(page), many.slice(0, 50));

    await link(page, "Next").click();
    await page.reload();
    await link(page, "many/154").waitFor();
    assert.deepEqual(await names(page), many.slice(50));
    assert.equal(await page.getByRole("searchbox").inputValue(), "many/");

    await page.goBack();
    await link(page, "many/").click();
    await says(page, "Nobody holds this lock");
    await row(page, "History", "ann", "Released").waitFor();
  });
});

test("a waiter for a pool is shown with its other locks", async () => {
  const first = await cluster.acquire("pool/1");
  await cluster.acquire("pool/2");
  const waiter = cluster.acquire(undefined, {
    any_of: ["pool/1", "pool/2"],
    wait_ms: 120_000,
  });
  const use = (page) => row(page, "Waiters", "or else", "pool/1").waitFor();
  await withPage(`${cluster.url()}/ui#/lock?name=pool/2`, use);
  await cluster.release(first);
  assert.equal((await waiter).name, "pool/1");
});

test("a break ends the hold that was shown, and never a later one", async () => {
  const first = await cluster.acquire("stuck", { owner: "first" });
  const second = cluster.acquire("stuck", {
    owner: "second",
    wait_ms: 120_000,
  });
  const use = async (page) => {
    const reason = page.getByRole("textbox", { name: "Reason" });
    await row(page, "Waiters", "second").waitFor();
    await button(page, "Break…").click();
    await reason.fill("too late");
    await cluster.release(first);
    await second;
    await row(page, "Holders", "second").waitFor();
    await button(page, "Break").click();
    await says(page, "Nothing was broken");
    await button(page, "Close").click();

    await button(page, "Break…").click();
    await reason.fill("it hangs");
    await page.keyboard.press("Enter");
    await says(page, /is free in \d+\smin/);
    await button(page, "Close").click();
    await row(page, "Holders", "second", "Broken", "it hangs").waitFor();

    await button(page, "Break…").click();
    await reason.fill("it hangs");
    await page.getByLabel("The holder is dead").check();
    await button(page, "Break").click();
    await says(page, "Nobody holds this lock");
    await row(page, "History", "second", "it hangs", "at once").waitFor();
    assert.equal(await page.locator(".timeline rect").count(), 2);
  };
  await withPage(`${cluster.url()}/ui#/lock?name=stuck`, use, /status of 409/);
});

test("names, owners, labels and reasons stay text", async () => {
  const markup = '<img src=x onerror="alert(1)">';
  const name = `text/${markup} #?%41+&a=é\n\u202e..\u00a0\u{e0041} `;
  const shown = `text/${markup} #?%41+&a=é\\n\\u202e..\\u00a0\\u{e0041}␣`;
  const terms = {
    owner: markup,
    metadata: { [markup]: "javascript:alert(1)", host: "https://example.com/" },
  };
  const { fence } = await cluster.acquire(name, terms);
  await cluster.call("/v1/admin/locks/break", {
    name,
    fence,
    reason: `<b>${markup}`,
    holder_is_dead: true,
  });
  await cluster.acquire(name, terms);
  await withPage(`${cluster.url()}/ui#/locks?q=text/`, async (page) => {
    const elements = () =>
      page.locator("main :is(img, b, a:not([href^='#/']))").count();
    await row(page, "Locks", `${markup}=javascript:alert(1)`).waitFor();
    assert.deepEqual(await names(page), [shown]);
    assert.equal(await elements(), 0);

    await link(page, shown).click();
    await page.reload();
    await row(
      page,
      "Holders",
      `${markup}=javascript:alert(1)`,
      "https://example.com/",
    ).waitFor();
    await row(page, "History", `<b>${markup}`).waitFor();
    assert.equal(
      await page.getByRole("heading", { level: 1 }).textContent(),
      shown,
    );
    assert.equal(await elements(), 0);
  });
});

test("only a plain http or https URL in a label is a link", async () => {
  const metadata = {
    build: "see https://ci.example/runs/7?a=1.",
    data: "data:text/html,hello",
    idn: "https://\u0441i.example/",
    login: "https://ci.example@other.example/",
  };
  await cluster.acquire("links", { metadata });
  await withPage(`${cluster.url()}/ui#/lock?name=links`, async (page) => {
    await row(page, "Holders", `build=${metadata.build}`).waitFor();
    const links = await page
      .locator("main a")
      .evaluateAll((all) => all.map(({ href, rel }) => [href, rel]));
    assert.deepEqual(links, [
      ["https://ci.example/runs/7?a=1", "noopener noreferrer"],
    ]);
  });
});

test("a run of Terraform is shown by its user and host", async () => {
  const info = { ID: "3f1c9b52", Who: "builder@runner-7" };
  const url = `${cluster.url()}/v1/terraform?name=tf/prod`;
  const headers = { "content-type": "application/json" };
  await fetch(url, { method: "LOCK", headers, body: JSON.stringify(info) });
  await withPage(`${cluster.url()}/ui#/locks?q=tf/`, async (page) => {
    const holder = row(page, "Locks", "tf/prod").getByRole("cell").nth(2);
    assert.equal(
      await holder.innerText(),
      "runner-7\nTerraform · user builder",
    );
    await link(page, "tf/prod").click();
    await row(page, "Holders", info.ID).waitFor();
  });
});

test("a job shows that it runs, and how its run ended", async () => {
  const run = await cluster.acquire("nightly", {
    schedule: "0 3 * * *",
    metadata: { host: "cron-1" },
  });
  await withPage(`${cluster.url()}/ui#/jobs`, async (page) => {
    await row(page, "Jobs", "nightly", "0 3 * * *", "Running").waitFor();
    await cluster.release(run, { result: "done" });
    await row(page, "Jobs", "Succeeded", "on cron-1").waitFor();
  });
});

test("a link on another site opens the page, but that site can't call the API", async (t) => {
  const port = await serve(t, (_, response) => {
    response.setHeader("content-type", "text/html");
    response.end(
      `<a href="${cluster.url()}/ui#/lock?name=linked">the lock</a>`,
    );
  });
  await cluster.acquire("linked", { owner: "ann" });
  const page = await context.newPage();
  t.after(() => page.close());
  await page.goto(`http://localhost:${port}`);

  const refusals = async () => {
    const metrics = await (await fetch(`${cluster.url()}/metrics`)).text();
    return (
      metrics.match(/^lockstead_http_requests_total\{.*code="403".*$/gm) ?? []
    );
  };
  assert.deepEqual(await refusals(), []);
  // The browser shows the site no response, so the node's count tells what it answered.
  await page.evaluate(
    (url) =>
      fetch(url, { mode: "no-cors" }).then(
        () => {},
        () => {},
      ),
    `${cluster.url()}/v1/locks/list`,
  );
  assert.equal((await refusals()).length, 1);

  await link(page, "the lock").click();
  await row(page, "Holders", "ann").waitFor();
});

test("the page works behind a proxy with a path prefix", async (t) => {
  const port = await serve(t, (incoming, response) => {
    const [, path] = incoming.url.split("/tools/locks");
    if (!path) return response.writeHead(404).end();
    const forward = (answer) =>
      answer.pipe(response.writeHead(answer.statusCode, answer.headers));
    incoming.pipe(
      request(cluster.url() + path, { headers: incoming.headers }, forward),
    );
  });
  await withPage(`http://127.0.0.1:${port}/tools/locks/ui/#/cluster`, (page) =>
    row(page, "Members", "Leader").waitFor(),
  );
});

// These mostly wait, and the last has a cluster of its own. They come last, because one leaves a node down.
describe("losing a key or a node", { concurrency: true }, () => {
  test("with TLS, a key sees only its locks until it is revoked", async () => {
    const scopes = ["read:jobs/*", "read:jobs/b", "admin:deploy"].flatMap(
      (scope) => ["--allow", scope],
    );
    const key = await secure.cli("key", "new", "team", ...scopes);
    await Promise.all(
      ["billing", "deploy", "deploy-2", "jobs/a", "jobs/b"].map((name) =>
        secure.cli("acquire", name, "--ttl", "10m"),
      ),
    );
    for (const name of ["billing/run", "jobs/c"])
      await secure.cli(
        "exec",
        name,
        "--schedule",
        "@yearly",
        "--zone",
        "UTC",
        "--",
        "true",
      );
    const use = async (page) => {
      await signIn(page, "lsk_wrong");
      await says(page, "The key is unknown");
      await assertAccessible(page);
      await signIn(page, key);
      await isLive(page);
      await page.reload();
      await isLive(page);
      assert.deepEqual(await names(page), ["deploy", "jobs/a", "jobs/b"]);
      assert.equal(await link(page, "Cluster").count(), 0);
      await says(page, "Your key does not allow the page to check the nodes");
      await tile(page, "Locks waited for", "0$").waitFor();
      for (const name of ["billing", "jobs/a"])
        await assert.rejects(secure.cli("acquire", name, "--ttl", "10m"));
      await page.reload();
      await row(page, "Refusals", /^Refusals1 × jobs\/a–$/).waitFor();

      await link(page, "Top").click();
      await link(page, "Time held").click();
      await row(page, "Top by lock", "deploy").waitFor();
      await link(page, "Jobs").click();
      await tile(page, "All jobs", "1$").waitFor();
      await link(page, "Activity").click();
      await row(page, "Activity", "jobs/c").waitFor();
      assert.deepEqual(await names(page, "Activity"), ["jobs/c"]);
      await link(page, "jobs/c").click();
      await row(page, "Runs", "Succeeded").waitFor();
      assert.equal(await button(page, "Pause…").count(), 0);
      await go(page, "#/locks?q=A");
      await says(page, "Free locks are not listed");
      assert.deepEqual(await names(page), ["jobs/a"]);

      await link(page, "jobs/a").click();
      await row(page, "Holders").waitFor();
      assert.equal(await button(page, "Break…").count(), 0);
      await page.goto(`${secure.url()}/ui#/lock?name=billing`);
      await says(page, "Your key does not allow you");
      await page.goto(`${secure.url()}/ui#/lock?name=deploy`);
      await button(page, "Break…").waitFor();

      await button(page, "Sign out").click();
      await signIn(page, key);
      await row(page, "Holders").waitFor();
      await secure.cli("key", "revoke", "team");
      await says(page, "was revoked");
      assert.equal(await page.locator("table").count(), 0);
      assert.equal(await page.evaluate(() => sessionStorage.length), 0);

      await signIn(
        page,
        await secure.cli("key", "new", "viewer", "--allow", "read:*"),
      );
      await link(page, "Cluster").click();
      await row(page, "Certificates", "This node", "Valid").waitFor();
    };
    await withPage(`${secure.url()}/ui`, use, /status of 401/);
  });

  test("a key that may read no lock is refused, and not told that all is well", async () => {
    const scope = ["--allow", "read:/metrics"];
    const key = await secure.cli("key", "new", "prometheus", ...scope);
    const use = async (page) => {
      await signIn(page, key);
      await says(page, 'the key does not allow "read:*"');
      assert.equal(await page.getByText("needs attention").count(), 0);
    };
    await withPage(`${secure.url()}/ui`, use, /status of 40[13]/);
  });

  test("the page outlives the leader, says when the quorum or its node is gone, and recovers", async () => {
    const leader = await cluster.leader();
    const [own, other] = cluster.ids.filter((id) => id !== leader);
    const run = await cluster.acquire("failover/job", { schedule: "@yearly" });
    await cluster.release(run, { result: "done" });
    const use = async (page) => {
      await says(page, "Only the leader knows the lag");
      await cluster.acquire("failover/before");
      await page
        .locator(".chart path[d*=M]")
        .first()
        .waitFor({ state: "attached" });
      await page.goto(`${cluster.url(own)}/ui#/locks?q=failover/`);
      await link(page, "failover/before").waitFor();

      await cluster.kill(leader);
      await cluster.cli(
        "acquire",
        "failover/after",
        "--ttl",
        "10m",
        "--timeout",
        "60s",
      );
      await link(page, "failover/after").waitFor();

      await cluster.kill(other);
      await says(page, "No quorum");
      await says(page, "this node's own copy");
      await page.reload();
      await link(page, "Cluster (2 unhealthy nodes)").waitFor();
      await link(page, "Locks (state not known)").waitFor();
      for (const [route, ...shown] of [
        ["#/overview", "Trouble", `Node ${other}`],
        ["#/jobs", "Jobs", "failover/job"],
        ["#/job?name=failover/job", "Runs", "Succeeded"],
        ["#/activity?q=failover/", "Activity", "failover/job"],
        ["#/cluster", "Members", `Node ${other}`, "Unreachable"],
        ["#/lock?name=failover/after", "Holders"],
        ["#/locks?q=failover/", "Locks", "failover/after", "Unknown"],
      ]) {
        await go(page, route);
        await row(page, ...shown).waitFor();
        await says(page, "this node's own copy");
        await assertAccessible(page);
      }

      await cluster.kill(own);
      await says(page, "Disconnected");
      await says(page, "The data below is old");
      await assertAccessible(page);
      assert.deepEqual(await names(page), [
        "failover/after",
        "failover/before",
      ]);
      const offered = await link(
        page,
        new URL(cluster.url(other)).host,
      ).getAttribute("href");
      assert.equal(offered, `${cluster.url(other)}/ui#/locks?q=failover/`);

      await cluster.startNodes([own, other]);
      await isLive(page);
      assert.equal(await page.getByText("The data below is old").count(), 0);
    };
    await withPage(
      `${cluster.url(own)}/ui#/cluster`,
      use,
      /status of 503|net::ERR_/,
    );
  });
});
