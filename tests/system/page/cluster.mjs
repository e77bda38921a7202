// A real cluster for the page's tests and scripts. `.ci/page` names the program in LOCKSTEAD.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";

const READY_TIMEOUT_MS = 60_000;
const BATCH_SIZE = 256;

const program =
  process.env.LOCKSTEAD ??
  assert.fail("LOCKSTEAD is not set: run this through .ci/page");
const run = promisify(execFile);

// The test runner ends a file that takes too long with this signal. An exit also ends the nodes.
process.on("SIGTERM", () => process.exit(1));

export class Cluster {
  #directory = mkdtempSync(join(tmpdir(), "lockstead-page-"));
  #certificates = join(this.#directory, "certs");
  #processes = new Map();
  #ports = [];
  #secure = false;
  #options = {};
  /** The ids of the nodes. */
  ids = [];

  /** Starts a cluster, and waits until all nodes are ready. `options` are those of `lockstead serve`. */
  static async start({ nodes = 3, secure = false, options = {} } = {}) {
    const cluster = new Cluster();
    process.on("exit", () => cluster.#remove());
    cluster.ids = Array.from({ length: nodes }, (_, index) => index + 1);
    cluster.#ports = await freePorts(2 * nodes);
    cluster.#secure = secure;
    cluster.#options = options;
    if (secure)
      await run(program, [
        "cert",
        "new",
        cluster.#certificates,
        "--node",
        "127.0.0.1",
      ]);
    await Promise.all(cluster.ids.map((id) => cluster.startNode(id)));
    return cluster;
  }

  url(id = 1) {
    return `${this.#secure ? "https" : "http"}://${this.#address(id)}`;
  }

  /** Starts a node, for the first time or again, and waits until it is ready. */
  async startNode(id) {
    const options = {
      "node-id": id,
      "data-dir": join(this.#directory, `node-${id}`),
      listen: this.#address(id),
      "peer-listen": this.#address(this.ids.length + id),
      bootstrap: true,
      ...this.#options,
      ...(this.ids.length > 1 && {
        join: this.ids.map((other) => this.#address(other)).join(","),
      }),
      ...(this.#secure && { "tls-dir": join(this.#certificates, "127.0.0.1") }),
    };
    const flags = Object.entries(options).map(
      ([name, value]) => `--${name}=${value}`,
    );
    const node = spawn(program, ["serve", ...flags]);
    this.#processes.set(id, node);
    let output = "";
    await new Promise((resolve, reject) => {
      const read = (chunk) => {
        output += chunk;
        if (/^ready:/m.test(output)) resolve();
      };
      node.stdout.on("data", read);
      node.stderr.on("data", read);
      node.on("error", reject);
      setTimeout(
        () => reject(new Error(`node ${id} is not ready:\n${output}`)),
        READY_TIMEOUT_MS,
      ).unref();
      node.on("close", () => reject(new Error(`node ${id} ended:\n${output}`)));
    });
  }

  async kill(id) {
    const node = this.#processes.get(id);
    this.#processes.delete(id);
    if (node.kill("SIGKILL")) await once(node, "exit");
  }

  async stop() {
    await Promise.all([...this.#processes.keys()].map((id) => this.kill(id)));
  }

  /** Runs the command line as the administrator, and gives its output. */
  async cli(...args) {
    const env = {
      PATH: process.env.PATH,
      LOCKSTEAD_ENDPOINTS: this.ids.map((id) => this.url(id)).join(","),
    };
    if (this.#secure) {
      env.LOCKSTEAD_CA = join(this.#certificates, "ca.pem");
      env.LOCKSTEAD_CERT = join(this.#certificates, "admin.pem");
    }
    return (await run(program, args, { env })).stdout.trim();
  }

  /** Calls a node that runs, with a POST if there is a body. Only without TLS. */
  async call(path, body) {
    const [id] = this.#processes.keys();
    const post = {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify(body),
    };
    const response = await fetch(this.url(id) + path, body && post);
    const answer = await response.json();
    assert.ok(response.ok, `${path}: ${JSON.stringify(answer)}`);
    return answer;
  }

  acquire(name, fields) {
    return this.call("/v1/locks/acquire", { name, ttl_ms: 600_000, ...fields });
  }

  /** Begins a wait that lasts until the cluster stops. */
  wait(name, fields) {
    this.acquire(name, { wait_ms: 290_000, ...fields }).catch(() => {});
  }

  /** Each program takes its lock, and then waits for that of the next. */
  async deadlock(programs) {
    for (const [name, fields] of programs) await this.acquire(name, fields);
    for (const [index, [, fields]] of programs.entries())
      this.wait(programs[(index + 1) % programs.length][0], fields);
  }

  release({ name, token }, fields) {
    return this.call("/v1/locks/release", { name, token, ...fields });
  }

  /** Makes one `acquire` or `release` with each of the bodies, in batches. Gives the responses. */
  async batch(operation, bodies) {
    const responses = [];
    for (let start = 0; start < bodies.length; start += BATCH_SIZE) {
      const operations = bodies
        .slice(start, start + BATCH_SIZE)
        .map((body) => ({ [operation]: body }));
      const { answers } = await this.call("/v1/locks/batch", { operations });
      for (const { status, body } of answers) {
        assert.equal(status, 200, JSON.stringify(body));
        responses.push(body);
      }
    }
    return responses;
  }

  async leader() {
    return JSON.parse(await this.cli("status", "--json")).leader;
  }

  #address(number) {
    return `127.0.0.1:${this.#ports[number - 1]}`;
  }

  #remove() {
    for (const node of this.#processes.values()) node.kill("SIGKILL");
    rmSync(this.#directory, { recursive: true, force: true, maxRetries: 3 });
  }
}

/** Ports below those that the system gives to outgoing connections, so that a killed node gets its own back. */
async function freePorts(count) {
  const ports = new Set();
  while (ports.size < count) {
    const port = 20_000 + Math.floor(Math.random() * 12_000);
    const server = createServer().listen(port, "127.0.0.1");
    try {
      await once(server, "listening");
      await once(server.close(), "close");
      ports.add(port);
    } catch (error) {
      if (error.code !== "EADDRINUSE") throw error;
    }
  }
  return [...ports];
}
