// What the tests share. They need a cluster at LOCKSTEAD_ENDPOINTS.

import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import http from "node:http";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

import { Client } from "../index.js";

export const [node] = String(process.env.LOCKSTEAD_ENDPOINTS).split(",");
export const direct = new Client(node, { timeout: 60_000 });
export const newName = () => `node/${randomUUID()}`;
export const never = new Promise(() => {});
export const limit = { timeout: 120_000 };

export async function until(condition) {
  const signal = AbortSignal.timeout(60_000);
  while (!(await condition())) await sleep(10, null, { signal });
}

/**
 * A proxy before the node. `change(request, forward)` returns the response.
 * `forward()` gets the node's, without the leader's address.
 */
export async function proxy(t, change = (_, forward) => forward()) {
  const seen = { requests: [], connections: 0 };
  const server = http.createServer(async (incoming, outgoing) => {
    const body = await text(incoming).catch(() => "");
    const request = { path: incoming.url, headers: incoming.headers, body };
    seen.requests.push(request);
    const response = await change(request, (path = request.path) =>
      ask(path, path === "/livez" ? "" : body),
    );
    outgoing.writeHead(response.status ?? 200, response.headers);
    if (response.isCut) outgoing.write(response.body, () => outgoing.destroy());
    else outgoing.end(response.body);
  });
  server.keepAliveTimeout = 0;
  server.on("connection", () => (seen.connections += 1));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const close = () => {
    server.close();
    server.closeAllConnections();
  };
  t.after(close);
  const url = `http://127.0.0.1:${server.address().port}`;
  return Object.assign(seen, { url, close });
}

async function ask(path, body) {
  const headers = { "content-type": "application/json" };
  const method = body ? "POST" : "GET";
  const request = http.request(node + path, { method, headers }).end(body);
  const [response] = await once(request, "response");
  return {
    status: response.statusCode,
    headers: { "lockstead-cluster": response.headers["lockstead-cluster"] },
    body: await text(response),
  };
}

/** Pauses a job, as an operator does. */
export async function pause(name, reason) {
  const request = JSON.stringify({ name, reason });
  const { status, body } = await ask("/v1/admin/jobs/pause", request);
  if (status !== 200) throw new Error(body);
}

/** For `proxy`: an error in the name of the node. */
export async function refusal(forward, status, error) {
  const { headers } = await forward("/livez");
  const body = JSON.stringify({ error: { message: "no", ...error } });
  return { status, headers, body };
}

/** A logger that keeps its warnings. */
export function recorder() {
  const warnings = [];
  return { warnings, debug() {}, warn: (text) => warnings.push(text) };
}

/** Runs `code` in a process of its own, with `Client` and a `client`. */
export function program(code, environment = {}) {
  const index = JSON.stringify(new URL("../index.js", import.meta.url));
  const head = `import { Client } from ${index}; const client = new Client();`;
  const args = ["--expose-gc", "--input-type=module", "-e", head + code];
  const env = { ...process.env, ...environment };
  return promisify(execFile)(process.execPath, args, { env, timeout: 100_000 });
}

/** For `program`: an environment that runs `code` before the client loads. */
export function preloading(code) {
  const url = `data:text/javascript,${encodeURIComponent(code)}`;
  return { NODE_OPTIONS: `--import=${url}` };
}
