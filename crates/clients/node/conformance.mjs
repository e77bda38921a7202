// Does what the lines on stdin ask for, through the public API: see
// tests/clients/conformance.

import { appendFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

import {
  AlreadyDoneError,
  Client,
  HeldError,
  NotHolderError,
  RefusedError,
  UnavailableError,
} from "./index.js";

const timeout = ms(process.env.LOCKSTEAD_TIMEOUT);
const client = new Client(undefined, { timeout });
let secondClient;
const locks = new Map();
const crowds = new Map();
let watch;
let started;
const workLog = process.env.LOCKSTEAD_WORK_LOG;

const operations = {
  async acquire({ name, ttl, wait, ...rest }) {
    const options = { ttl: ms(ttl), wait: ms(wait), ...terms(rest) };
    const token = await client.acquire(name, options);
    return { token, names: [name, ...(options.also ?? [])] };
  },
  async acquire_as({ name, owner, ttl, labels, ...rest }) {
    const options = { ttl: ms(ttl), labels, ...terms(rest) };
    const token = await client.acquireAs(name, owner, options);
    return { token, names: [name, ...(options.also ?? [])] };
  },
  async renew({ name, token, ttl }) {
    await client.renew(name, token, { ttl: ms(ttl) });
  },
  async release({ name, token }) {
    await client.release(name, token);
  },
  async lock({ name, any_of: pool, guard = name, second, ...rest }) {
    if (second) secondClient ??= new Client(undefined, { timeout });
    const taker = second ? secondClient : client;
    const options = lockOptions(rest);
    const lock = await (pool
      ? taker.lockAnyOf(pool, options)
      : taker.lock(name, options));
    locks.set(guard, lock);
    const { token, fence, names, period, validFor } = lock;
    return { token, fence, names, period, valid_for: validFor / 1_000 };
  },
  held({ name, guard = name }) {
    const { held, validFor, lostReason } = locks.get(guard);
    return { held, valid_for: validFor / 1_000, reason: lostReason };
  },
  async lost({ name, guard = name, within }) {
    const { signal } = locks.get(guard);
    await sleep(ms(within), null, { signal }).catch(() => {});
    return { lost: signal.aborted, reason: locks.get(guard).lostReason };
  },
  async unlock({ name, guard = name, result, keep }) {
    const lock = locks.get(guard);
    locks.delete(guard);
    if (keep !== undefined) await lock.keep(ms(keep));
    else if (result === "done") await lock.done();
    else if (result === "failed") await lock.fail();
    else await lock.release();
  },
  join: () => started,
  async nest({ name, outer = {}, inner = {} }) {
    await withLock(name, outer, () => withLock(name, inner, () => {}));
  },
  async lock_many({ prefix, count, ttl, ...rest }) {
    const options = { ttl: ms(ttl), ...terms(rest) };
    const crowd = [];
    crowds.set(prefix, crowd);
    for (let number = 0; number < count; number++) {
      crowd.push(await client.lock(`${prefix}${number}`, options));
    }
  },
  held_many({ prefix }) {
    return { held: crowds.get(prefix).filter((lock) => lock.held).length };
  },
  async unlock_many({ prefix }) {
    const crowd = crowds.get(prefix);
    crowds.delete(prefix);
    for (const lock of crowd) await lock.release();
  },
  async burst({ prefix, count, locks = count, block = 0, ...rest }) {
    const tally = { done: 0, unsent: 0 };
    const call = async (_, number) => {
      try {
        const lock = await client.lock(
          `${prefix}${number % locks}`,
          lockOptions(rest),
        );
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms(block));
        await lock.release().then(() => (tally.done += 1), kind);
      } catch (error) {
        const isUnavailable = kind(error) === "unavailable";
        if (isUnavailable && error.message.includes("nothing was sent"))
          tally.unsent += 1;
      }
    };
    await Promise.all(Array.from({ length: count }, call));
    return tally;
  },
  async with({ name, work, fails, ...rest }) {
    const failure = new Error("the work has failed");
    try {
      return await withLock(name, rest, async (lock, signal) => {
        if (workLog) appendFileSync(workLog, `${name}\n`);
        await sleep(ms(work), null, { signal }).catch(() => {});
        if (fails) throw failure;
        return { fence: lock.fence, names: lock.names, period: lock.period };
      });
    } catch (error) {
      if (error !== failure) throw error;
      return { failed: true };
    }
  },
  async cancel({ name, wait, after, ...rest }) {
    const signal = AbortSignal.timeout(ms(after));
    try {
      return await operations.lock({ name, wait, signal, ...rest });
    } catch (error) {
      if (error !== signal.reason) throw error;
      return { cancelled: true };
    }
  },
  async get({ name }) {
    const free = { holders: [], holder_count: 0, permits_taken: 0 };
    const { waiters = [], ...lock } = (await client.get(name)) ?? free;
    return { ...lock, fences: fences(lock.holders), waiters: waiters.length };
  },
  async job({ name }) {
    const job = await client.getJob(name);
    return {
      ...job,
      found: job !== undefined,
      success_fence: job?.last_success?.fence,
      failure_fence: job?.last_failure?.fence,
    };
  },
  async list({ prefix }) {
    const listed = [];
    for await (const lock of client.list(prefix)) listed.push(lock);
    return { names: listed.map((lock) => lock.name), locks: listed };
  },
  async watch({ name, prefix, renewals, outages, after }) {
    await operations.unwatch();
    const options = { renewals, outages, after };
    try {
      watch =
        prefix === undefined
          ? client.watch(name, options)
          : client.watchPrefix(prefix, options);
    } catch (error) {
      if (!(error instanceof TypeError)) throw error;
      return { error: "refused", message: error.message };
    }
  },
  async next() {
    return (await watch.next()).value;
  },
  async unwatch() {
    await watch?.return();
  },
  async break({ name, fence, reason, holder_is_dead: holderIsDead }) {
    const options = { holderIsDead };
    const broken = await client.breakLock(name, fence, reason, options);
    return { free_in: broken.free_in_ms / 1_000 };
  },
};

for await (const line of createInterface({ input: process.stdin })) {
  const { op, background, ...request } = JSON.parse(line);
  const answer = perform(op, request);
  if (background) started = answer;
  console.log(JSON.stringify(background ? {} : await answer));
}
await operations.unwatch();

async function perform(op, request) {
  try {
    return (await operations[op](request)) ?? {};
  } catch (error) {
    const answer = { error: kind(error), message: error.message };
    if (error instanceof HeldError) {
      answer.name = error.lockName;
      answer.fences = fences(error.holders);
      answer.already_done = error instanceof AlreadyDoneError;
      answer.paused = error.paused;
      answer.period = error.period;
      answer.holder_period = error.holderPeriod;
      answer.success_fence = error.lastSuccess?.fence;
    }
    return answer;
  }
}

function kind(error) {
  if (error instanceof HeldError) return "held";
  if (error instanceof NotHolderError) return "not_holder";
  if (error instanceof RefusedError) return "refused";
  if (error instanceof UnavailableError) return "unavailable";
  throw error;
}

function withLock(name, { any_of: pool, keep, ...rest }, work) {
  const options = { ...lockOptions(rest), keep: ms(keep) };
  return pool
    ? client.withLockAnyOf(pool, options, work)
    : client.withLock(name, options, work);
}

function lockOptions({ ttl, wait, delay, owner, labels, signal, ...rest }) {
  const times = { ttl: ms(ttl), wait: ms(wait), delay: ms(delay) };
  return { ...times, owner, labels, signal, ...terms(rest) };
}

function terms({ shared, limit, permits, also, schedule, zone, at }) {
  return {
    shared,
    limit,
    permits,
    also,
    schedule,
    zone,
    at: at && new Date(at),
  };
}

function fences(holders) {
  return holders.map((holder) => holder.fence);
}

function ms(seconds) {
  return seconds === undefined ? undefined : Math.round(seconds * 1_000);
}
