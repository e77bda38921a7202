// Polling: one load at a time, by default once a second, and none while the tab is hidden. A poll also says when its
// data has become old.

import { ApiError } from "./api.js";

/** An answer that is this late makes the data old, well before the request times out. */
const SLOW_MS = 3000;
/** No event says that the computer has woken up, so a poll looks at the clock this often. */
const CHECK_MS = 200;

/** @type {Set<() => void>} */
const sleepers = new Set();

/**
 * Gives a function that tells the milliseconds since this call. It reads two clocks, because the monotonic one stands
 * still while the computer sleeps, and the wall clock can be set back.
 */
export function stopwatch() {
  const monotonic = performance.now();
  const wall = Date.now();
  return () => Math.max(performance.now() - monotonic, Date.now() - wall);
}

/**
 * Whether a poll ends with this error. The request would be refused again, and each 403 is a line in the audit log.
 * @param {unknown} error
 */
export function isFinal(error) {
  return (
    error instanceof ApiError && (error.status === 400 || error.status === 403)
  );
}

/**
 * Loads again and again until `signal` aborts. Nothing is reported after that.
 *
 * Unless the last load has failed, `onError` also hears that the data has become old. The code is `slow` if a load
 * takes long, also right after that load's data. It is `overdue` if no load has ended for long, as in a hidden tab.
 * @template T
 * @param {AbortSignal} signal
 * @param {object} task
 * @param {() => Promise<T>} task.load
 * @param {(data: T) => void} task.onData
 * @param {(error: unknown) => void} task.onError
 * @param {number} [task.intervalMs]
 * @param {() => number} [task.sinceAnswer] The age of the data, if this poll takes over from another.
 */
export async function poll(
  signal,
  { load, onData, onError, intervalMs = 1000, sinceAnswer = stopwatch() },
) {
  /** @type {(() => number) | undefined} */
  let sinceLoadBegan;
  /** @type {"current" | "overdue" | "slow" | "failed"} */
  let state = "current";

  function checkAge() {
    if (signal.aborted || state === "failed" || state === "slow") return;
    const before = state;
    if (sinceLoadBegan && sinceLoadBegan() > SLOW_MS) state = "slow";
    else if (sinceAnswer() > intervalMs + SLOW_MS) state = "overdue";
    if (state !== before) onError(new ApiError(state, ""));
  }
  const checks = setInterval(checkAge, CHECK_MS);
  signal.addEventListener("abort", () => clearInterval(checks));
  for (const event of ["visibilitychange", "resume"])
    document.addEventListener(event, checkAge, { signal });

  while (!signal.aborted) {
    checkAge();
    const interval = sleep(intervalMs);
    sinceLoadBegan = stopwatch();
    try {
      const data = await load();
      const isSlow = sinceLoadBegan() > SLOW_MS;
      if (!signal.aborted) onData(data);
      state = "current";
      sinceAnswer = stopwatch();
      if (isSlow) checkAge();
    } catch (error) {
      state = "failed";
      if (!signal.aborted) onError(error);
      if (isFinal(error)) return;
    }
    sinceLoadBegan = undefined;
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
