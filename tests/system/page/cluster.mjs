// A real cluster for the page's tests and scripts. Its nodes come from nodes.py, whose command browser.py provides.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { promisify } from "node:util";

const BATCH_SIZE = 256;

const [python, ...words] = JSON.parse(
  process.env.LOCKSTEAD_TEST_NODES ??
    assert.fail("Run this through Python, as in: pytest tests/system/page"),
);
const run = promisify(execFile);

// The test runner ends a file that takes too long with this signal. An exit also ends the nodes.
process.on("SIGTERM", () => process.exit(1));

/** The fields of an acquire that continues an earlier wait. They spare a test from waiting that long. */
export function waitedFor(seconds) {
  return { queued_ms: seconds * 1000, request_id: randomUUID() };
}

export class Cluster {
  #child = spawn(python, words, { stdio: ["pipe", "pipe", "inherit"] });
  #exited = once(this.#child, "exit");
  #responses = createInterface(this.#child.stdout)[Symbol.asyncIterator]();
  #description;
  #running;
  /** The ids of the nodes. */
  ids = [];

  /** Starts a cluster, and waits until all nodes are ready. `options` are those of `lockstead serve`. */
  static async start({ nodes = 3, secure = false, options = {} } = {}) {
    const cluster = new Cluster();
    cluster.#description = await cluster.#request({
      size: nodes,
      speaks_tls: secure,
      options: Object.entries(options).map(
        ([name, value]) => `--${name}=${value}`,
      ),
    });
    cluster.ids = Array.from({ length: nodes }, (_, index) => index + 1);
    cluster.#running = new Set(cluster.ids);
    return cluster;
  }

  url(id = 1) {
    return this.#description.urls[id - 1];
  }

  /** Starts nodes that were killed, and waits until they are ready. */
  async startNodes(ids) {
    await this.#request({ start: ids });
    for (const id of ids) this.#running.add(id);
  }

  async kill(id) {
    this.#running.delete(id);
    await this.#request({ kill: id });
  }

  /** Stops a node's process, so that it accepts connections but answers nothing. */
  async freeze(id) {
    await this.#request({ freeze: id });
  }

  async thaw(id) {
    await this.#request({ thaw: id });
  }

  async stop() {
    this.#child.stdin.end();
    await this.#exited;
  }

  /** Runs the command line as the administrator, and gives its output. */
  async cli(...args) {
    const { program, variables } = this.#description;
    const env = { PATH: process.env.PATH, ...variables };
    return (await run(program, args, { env })).stdout.trim();
  }

  /** Calls a node that runs, with a POST if there is a body. Only without TLS. */
  async call(path, body, headers) {
    const [id] = this.#running;
    const post = {
      method: "POST",
      headers: { "content-type": "application/json", ...headers },
      body: JSON.stringify(body),
    };
    const response = await fetch(this.url(id) + path, body && post);
    const answer = await response.json();
    assert.ok(response.ok, `${path}: ${JSON.stringify(answer)}`);
    return answer;
  }

  /** `holds` is what the caller says that it holds, such as a fencing token. */
  acquire(name, { holds, ...fields } = {}) {
    const body = { name, ttl_ms: 600_000, ...fields };
    const headers = holds && { "lockstead-holds": holds };
    return this.call("/v1/locks/acquire", body, headers);
  }

  /** Begins a wait that lasts until the cluster stops. On a busy machine, that takes more than one request. */
  wait(name, fields) {
    this.acquire(name, { wait_ms: 290_000, ...fields }).catch((error) => {
      if (error.message.includes('"code":"held"')) this.wait(name, fields);
    });
  }

  /** Each program takes its lock, and then waits for that of the next. It says so, unless it has its own `holds`. */
  async deadlock(programs) {
    const locks = [];
    for (const [name, fields] of programs)
      locks.push(await this.acquire(name, fields));
    for (const [index, [, fields]] of programs.entries()) {
      const next = locks[(index + 1) % locks.length];
      this.wait(next.name, { holds: locks[index].fence, ...fields });
    }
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

  async #request(request) {
    const line = JSON.stringify(request);
    this.#child.stdin.write(`${line}\n`);
    const { done, value } = await this.#responses.next();
    assert.ok(!done, `nodes.py has failed at ${line}`);
    return JSON.parse(value);
  }
}
