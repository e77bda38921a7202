// Node.js's service for `test_waits.py`. Its argument is the client's folder.

import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

const OPTIONS = { ttl: 300_000, wait: 300_000 };

/** @type {typeof import("lockstead")} */
const { Client } = await import(`${process.argv[2]}/index.js`);
const client = new Client();

/**
 * @param {{ names: string[], work: number }} worker
 * @param {number[]} fences
 * @returns {Promise<void>}
 */
async function nest(worker, fences) {
  const { names, work } = worker;
  if (fences.length === names.length) {
    await sleep(work * 1_000);
    console.log(JSON.stringify({ names, fences }));
    return;
  }
  await client.withLock(names[fences.length], OPTIONS, (lock) =>
    nest(worker, [...fences, lock.fence]),
  );
}

for await (const line of createInterface({ input: process.stdin })) {
  nest(JSON.parse(line), []).catch(console.error);
}
