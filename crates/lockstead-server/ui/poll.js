// Polling: one load at a time, by default once a second, and none while the tab is hidden.

import { ApiError } from "./api.js";

/** A load that takes longer than this makes the data old, well before the request times out. */
const SLOW_MS = 3000;

/** @type {Set<() => void>} */
const sleepers = new Set();

/**
 * Loads again and again until `signal` aborts. Nothing is reported after that.
 * @template T
 * @param {AbortSignal} signal
 * @param {object} task
 * @param {() => Promise<T>} task.load
 * @param {(data: T) => void} task.onData
 * @param {(error: unknown) => void} task.onError Also gets the code `slow`, if a load is slow and the last did not fail.
 * @param {number} [task.intervalMs]
 */
export async function poll(signal, { load, onData, onError, intervalMs }) {
  let hasFailed = false;
  while (!signal.aborted) {
    const interval = sleep(intervalMs ?? 1000);
    const slow = setTimeout(() => {
      if (!hasFailed && !signal.aborted) onError(new ApiError("slow", ""));
    }, SLOW_MS);
    try {
      const data = await load();
      if (!signal.aborted) onData(data);
      hasFailed = false;
    } catch (error) {
      if (!signal.aborted) onError(error);
      hasFailed = true;
      // These would be refused again, and each 403 is a line in the audit log.
      if (
        error instanceof ApiError &&
        (error.status === 400 || error.status === 403)
      )
        return;
    } finally {
      clearTimeout(slow);
    }
    await interval;
    while (document.hidden) {
      await new Promise((resolve) =>
        document.addEventListener("visibilitychange", resolve, { once: true }),
      );
    }
  }
}

/** Makes every poll load again as soon as it can. */
export function pollNow() {
  for (const wake of sleepers) wake();
}

/**
 * @param {number} ms
 * @returns {Promise<void>}
 */
function sleep(ms) {
  return new Promise((resolve) => {
    const wake = () => {
      sleepers.delete(wake);
      resolve();
    };
    sleepers.add(wake);
    setTimeout(wake, ms);
  });
}
