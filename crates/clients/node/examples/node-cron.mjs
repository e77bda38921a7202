// A job that is scheduled on several machines, and succeeds on one of them each
// time: `npm install node-cron lockstead`, and start this on all of them.

import { setTimeout as sleep } from "node:timers/promises";
import cron, { setRunCoordinator } from "node-cron";
import {
  AlreadyDoneError,
  Client,
  HeldError,
  UnavailableError,
} from "lockstead";

const DECLARE_PAUSE_MAX = 60_000;

// The warnings tell of hosts that use one name with different schedules.
const client = new Client(undefined, {
  logger: { debug() {}, warn: (message) => console.warn(message) },
});

/**
 * @typedef {object} Job
 * @property {string} name
 * @property {string} schedule
 * @property {string | undefined} zone
 * @property {Function} work
 */

/** @type {WeakMap<import("node-cron").ScheduledTask, Job>} */
const jobs = new WeakMap();

/**
 * `cron.schedule` for a job that succeeds once per period. `name` is its lock,
 * and no other job may have it. If `work` throws, a machine that still waits
 * takes over, so `wait` should be longer than the work takes. `signal` aborts if
 * the lock is lost. The job is overdue if a period has not succeeded within
 * `overdueAfter`.
 *
 * @param {string} expression
 * @param {(context: import("node-cron").TaskContext, signal: AbortSignal) => unknown} work
 * @param {import("node-cron").TaskOptions & { name: string, wait?: number, overdueAfter?: number }} options
 */
export function scheduleOnce(
  expression,
  work,
  { wait, overdueAfter, ...options },
) {
  const { name, timezone, logger = console } = options;
  if (!name) throw new TypeError("scheduleOnce needs a name for its lock");
  const schedule = toCrontab(expression);
  const zone = timezone || defaultZone();
  const job = { name, schedule, zone, work };
  requireOwnName(job);
  /** @type {import("node-cron").TaskFn} */
  const run = async (context) => {
    // A task that was stopped may have been started again.
    requireOwnName(job);
    // A machine that waits only stands by, which is no sign of trouble.
    const labels = wait ? { standby: "true" } : undefined;
    const terms = { schedule, zone, at: context.date, wait, labels };
    let hasStarted = false;
    try {
      return await client.withLock(name, terms, (_, signal) => {
        hasStarted = true;
        return work(context, signal);
      });
    } catch (error) {
      if (hasStarted || !isTakenCareOf(error)) throw error;
      if (!(error instanceof AlreadyDoneError)) return;
      if (error.paused) {
        logger.warn(error.message);
      } else if (task.match(context.date) && isEarly(context.date, error)) {
        logger.warn(
          `the job ${JSON.stringify(name)} is skipped at ${context.date.toISOString()}, because the nodes expect it at ${error.nextPeriod.toISOString()}: their zone data differs from that of Node.js, so update the older one`,
        );
      }
    }
  };
  // The lock picks the machine, so the task needs no coordinator.
  const task = cron.schedule(expression, run, {
    ...options,
    distributed: false,
  });
  jobs.set(task, job);
  const destroyed = new AbortController();
  task.once("task:destroyed", () => destroyed.abort());
  declare(job, overdueAfter, logger, destroyed.signal);
  return task;
}

/**
 * The zone in which node-cron starts a task without a `timezone`. The periods
 * must be in that zone, even where Node.js ignores the host's.
 */
function defaultZone() {
  return new Intl.DateTimeFormat().resolvedOptions().timeZone;
}

/**
 * Of two jobs with one name, the success of one would skip the other.
 *
 * @param {Job} job
 */
function requireOwnName({ name, schedule, zone, work }) {
  for (const task of cron.getTasks().values()) {
    const other = jobs.get(task);
    if (other?.name !== name || task.getStatus() === "stopped") continue;
    const isSame =
      other.work === work && other.schedule === schedule && other.zone === zone;
    if (isSame) continue;
    throw new TypeError(
      `two jobs have the name ${JSON.stringify(name)}, so one would skip the other: give each its own`,
    );
  }
}

/**
 * Makes the job known, so that it becomes overdue if it never runs. It tries
 * until a node answers, and only logs its errors: the job runs without it too.
 *
 * @param {Job} job
 * @param {number | undefined} overdueAfter
 * @param {Pick<Console, "info" | "warn">} logger
 * @param {AbortSignal} signal
 */
async function declare({ name, schedule, zone }, overdueAfter, logger, signal) {
  const job = `the job ${JSON.stringify(name)}`;
  const options = { zone, overdueAfter, signal };
  for (let tries = 0; !signal.aborted; tries++) {
    try {
      const next = await client.declareJob(name, schedule, options);
      const where = zone ? ` (its zone is ${zone})` : "";
      return logger.info(`${job} runs first at ${next.toISOString()}${where}`);
    } catch (error) {
      if (signal.aborted) return;
      if (!(error instanceof UnavailableError)) {
        return logger.warn(`${job} can't be declared: ${error}`);
      }
      if (tries === 0) {
        logger.warn(`${job} is not declared yet, trying again: ${error}`);
      }
    }
    const pause = Math.min(1_000 * 2 ** tries, DECLARE_PAUSE_MAX);
    await sleep(pause, undefined, { ref: false });
  }
}

/**
 * Whether another machine has run this period or runs it now, or the job is
 * paused. A run of an earlier period that still has the lock is an error.
 *
 * @param {unknown} error
 */
function isTakenCareOf(error) {
  if (error instanceof AlreadyDoneError) return true;
  if (!(error instanceof HeldError)) return false;
  const { period, holderPeriod } = error;
  return Boolean(period && holderPeriod && holderPeriod >= period);
}

/**
 * Whether a time of the task lies near the end of its period, as it does if the
 * nodes have other rules for the zone. A period of one second can't tell.
 *
 * @param {Date} at
 * @param {AlreadyDoneError} done
 */
function isEarly(at, { period, nextPeriod }) {
  const late = Number(at) - Number(period);
  return late >= 1_000 && late > Number(nextPeriod) - Number(at);
}

/**
 * Translates an expression of node-cron, whose ranges may wrap around, whose
 * names may be spelled out, and whose two day fields must both match.
 *
 * @param {string} expression
 */
export function toCrontab(expression) {
  const parsed = cron.parse(expression);
  if (parsed.dayOfMonth.some((day) => String(day).startsWith("L-"))) {
    throw new RangeError(
      `Lockstead has no days like L-2, as in "${expression}": use cron.schedule with distributed: true`,
    );
  }
  const second = toField(parsed.second, 0, 59);
  const day = toField(parsed.dayOfMonth, 1, 31);
  const weekday = toField(parsed.dayOfWeek, 0, 6);
  // In crontab(5) either day field may match, unless one begins with a star.
  const both = day.startsWith("*") || weekday.startsWith("*") ? "" : "+";
  return [
    ...(second === "0" ? [] : [second]),
    toField(parsed.minute, 0, 59),
    toField(parsed.hour, 0, 23),
    day,
    toField(parsed.month, 1, 12),
    both + weekday,
  ].join(" ");
}

/**
 * Writes the values of a field briefly, since a schedule has at most 256 bytes.
 *
 * @param {(number | string)[]} values numbers, and days such as `L` or `5#2`
 * @param {number} first
 * @param {number} last
 */
function toField(values, first, last) {
  const special = values.filter((value) => typeof value === "string");
  const numbers = [...new Set(values)]
    .filter((value) => typeof value === "number")
    .sort((a, b) => a - b);
  const [low, high] = [numbers[0], numbers[numbers.length - 1]];
  const step = numbers[1] - low;
  const isRange =
    numbers.length > 2 && numbers.every((n, i) => n === low + i * step);
  if (!isRange) return [...numbers, ...special].join();
  const range = low === first && high + step > last ? "*" : `${low}-${high}`;
  return [step > 1 ? `${range}/${step}` : range, ...special].join();
}

/**
 * The keys that this process has asked for lately.
 *
 * @type {Set<string>}
 */
const recentKeys = new Set();

// For tasks of `cron.schedule` with `distributed: true`, such as background
// tasks. One machine starts each run, and none takes over if that one fails.
setRunCoordinator({
  // `key` names the job and its time. Nobody releases the lock, so a machine
  // whose clock is slow by less than `ttl` (30 s) doesn't run the job again.
  async shouldRun(key, ttl) {
    if (recentKeys.has(key)) {
      console.warn(
        `two tasks have the name and time ${JSON.stringify(key)}, so only one of them runs: give each its own name`,
      );
    }
    recentKeys.add(key);
    setTimeout(() => recentKeys.delete(key), ttl).unref();
    try {
      await client.acquire(key, { ttl });
      return true;
    } catch (error) {
      if (error instanceof HeldError) return false;
      throw error;
    }
  },
});

const report = () => console.log("this machine runs the job");
scheduleOnce("0 3 * * *", report, { name: "nightly", wait: 2 * 3_600_000 });
