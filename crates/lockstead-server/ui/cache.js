// A short memory for loads that cost the node much, or that both the navigation and a view need.

import { pollNow, stopwatch } from "./poll.js";

/** Timers are not exact. Without this, a result would often outlast the poll that should renew it. */
const SLACK_MS = 100;

let generation = 0;

/**
 * Gives `load` a memory. Callers share a load that is under way, and a failure is not kept.
 * @template {unknown[]} A
 * @template T
 * @param {(...args: A) => Promise<T>} load Its arguments must not affect its result.
 * @param {number | ((result: T) => number)} keepMs Counted from the start of the load.
 * @returns {(...args: A) => Promise<T>}
 */
export function cached(load, keepMs) {
  /** @type {{ result: Promise<T>, generation: number, ageMs: () => number, keptMs: number } | undefined} */
  let last;
  return (...args) => {
    if (last?.generation === generation && last.ageMs() < last.keptMs)
      return last.result;
    const entry = {
      ageMs: stopwatch(),
      result: load(...args),
      generation,
      keptMs: Infinity,
    };
    entry.result.then(
      (result) => {
        const ms = typeof keepMs === "number" ? keepMs : keepMs(result);
        entry.keptMs = ms - SLACK_MS;
      },
      () => (entry.keptMs = 0),
    );
    last = entry;
    return entry.result;
  };
}

/** Forgets every result, and loads all that is shown again. */
export function reload() {
  generation += 1;
  pollNow();
}
