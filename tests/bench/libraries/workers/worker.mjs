// The worker for Node.js. ../worker.py has the commands.

import { randomUUID } from "node:crypto";
import { createRequire } from "node:module";
import { createInterface } from "node:readline";
import { promisify } from "node:util";

// Only `require` finds packages by NODE_PATH.
const require = createRequire(import.meta.url);

/**
 * @typedef {(signal?: AbortSignal) => Promise<void>} Work
 * @typedef {(name: string, work: Work) => Promise<void>} WithLock
 */

/** @returns {WithLock} */
function lockstead() {
  const { Client } = require("lockstead");
  const client = new Client();
  return (name, work) =>
    client.withLock(name, { wait: 60_000 }, (_, signal) => work(signal));
}

/** @returns {WithLock} */
function redis() {
  const { Redis } = require("ioredis");
  const { default: Redlock } = require("redlock");
  const redlock = new Redlock([new Redis(`redis://${process.env.ADDRESS}`)], {
    retryCount: -1,
    // By default it renews 0.5 s before a lock expires, which is too late for thousands of locks.
    automaticExtensionThreshold: 15_000,
  });
  return (name, work) => redlock.using([name], 30_000, work);
}

/**
 * The lock recipe of ZooKeeper's manual, because the library has no locks.
 * @returns {WithLock}
 */
function zookeeper() {
  const { createClient, CreateMode } = require("node-zookeeper-client");
  const client = createClient(process.env.ADDRESS);
  client.connect();
  const methods = ["create", "exists", "getChildren", "mkdirp", "remove"];
  const [create, exists, getChildren, mkdirp, remove] = methods.map((method) =>
    promisify(client[method]).bind(client),
  );
  const folders = new Set();
  const sequenceOf = (child) => Number(child.slice(-10));

  return async (name, work) => {
    const folder = `/${name}`;
    if (!folders.has(folder)) folders.add(await mkdirp(folder));
    const prefix = `${folder}/${randomUUID()}-`;
    const own = await create(prefix, CreateMode.EPHEMERAL_SEQUENTIAL);
    for (;;) {
      const [ahead] = (await getChildren(folder))
        .filter((child) => sequenceOf(child) < sequenceOf(own))
        .sort((one, other) => sequenceOf(other) - sequenceOf(one));
      if (!ahead) break;
      const change = Promise.withResolvers();
      if (await exists(`${folder}/${ahead}`, change.resolve)) {
        await change.promise;
      }
    }
    await work();
    await remove(own);
  };
}

const withLock = { lockstead, redis, zookeeper }[process.argv[2]]();

/**
 * Takes a lock, whose work lasts until `release` is called.
 * @param {string} name
 */
async function keep(name) {
  const taken = Promise.withResolvers();
  const workEnd = Promise.withResolvers();
  const released = withLock(name, (signal) => {
    taken.resolve(signal);
    return workEnd.promise;
  });
  const signal = await Promise.race([taken.promise, released]);
  const release = () => {
    workEnd.resolve();
    return released;
  };
  return { signal, release };
}

const kept = [];
for await (const line of createInterface({ input: process.stdin })) {
  const [command, name, count] = line.split(" ");
  let answer = "done";
  if (command === "cycle") {
    for (let index = 0; index < Number(count); index++) {
      await withLock(name, async () => {});
    }
  } else if (command === "lock") {
    for (let index = 0; index < Number(count); index++) {
      kept.push(await keep(`${name}-${index}`));
    }
  } else if (command === "unlock") {
    for (const guard of kept.splice(0)) await guard.release();
  } else {
    answer = String(kept.filter((guard) => !guard.signal.aborted).length);
  }
  console.log(answer);
}
// The libraries' connections would keep the process alive.
process.exit();
