// A job that is scheduled on several machines, and succeeds on one of them each
// time: `npm install node-cron lockstead`, and start this on all of them.

import cron, { setRunCoordinator } from "node-cron";
import { AlreadyDoneError, Client, HeldError } from "lockstead";

const client = new Client();

/**
 * `cron.schedule` for a job that succeeds once per period. `name` is its lock.
 * If `work` throws, a machine that still waits takes over, so `wait` should be
 * longer than the work takes. `signal` aborts if the lock is lost.
 *
 * @param {string} expression
 * @param {(context: import("node-cron").TaskContext, signal: AbortSignal) => unknown} work
 * @param {import("node-cron").TaskOptions & { name: string, wait?: number }} options
 */
export function scheduleOnce(expression, work, { wait, ...options }) {
  const { name, timezone } = options;
  if (!name) throw new TypeError("scheduleOnce needs a name for its lock");
  const schedule = toCrontab(expression);
  const zone = timezone || new Intl.DateTimeFormat().resolvedOptions().timeZone;
  /** @type {import("node-cron").TaskFn} */
  const run = async (context) => {
    const terms = { schedule, zone, at: context.date, wait };
    let hasStarted = false;
    try {
      return await client.withLock(name, terms, (_, signal) => {
        hasStarted = true;
        return work(context, signal);
      });
    } catch (error) {
      if (hasStarted || !isTakenCareOf(error)) throw error;
    }
  };
  // The lock picks the machine, so the task needs no coordinator.
  return cron.schedule(expression, run, { ...options, distributed: false });
}

/**
 * Whether another machine has run this period, or runs it now. A run of an
 * earlier period that still has the lock is an error.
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

// For tasks of `cron.schedule` with `distributed: true`, such as background
// tasks. One machine starts each run, and none takes over if that one fails.
setRunCoordinator({
  // `key` names the job and its time. Nobody releases the lock, so a machine
  // whose clock is slow by less than `ttl` (30 s) doesn't run the job again.
  async shouldRun(key, ttl) {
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
