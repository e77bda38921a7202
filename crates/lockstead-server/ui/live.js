// The life of a view: it is loaded again and again, drawn, and marked as old while that fails.

import { ApiError, hasCode, nodeTime } from "./api.js";
import { showLive, showTrouble } from "./connection.js";
import { byId, h, patch } from "./dom.js";
import { poll } from "./poll.js";

/** @import { View } from "./types.js" */

/** A load that takes longer than this makes the data old, well before the request times out. */
const SLOW_MS = 3000;
const TICK_MS = 1000;

const container = byId("view", HTMLElement);

/** Removes what the last view drew. */
export function clearView() {
  container.classList.remove("old");
  container.replaceChildren(h("p", { class: "muted loading" }, "Loading…"));
}

/**
 * Shows a view until `signal` aborts.
 * @template T
 * @param {View<T>} view
 * @param {AbortSignal} signal
 * @param {() => void} onUnauthenticated
 */
export function showView(view, signal, onUnauthenticated) {
  /** @type {{ data: T, now: number, receivedAt: number } | undefined} */
  let last;
  let isOld = false;

  function draw() {
    container.classList.toggle("old", isOld);
    if (!last) return;
    const ageMs = isOld ? 0 : performance.now() - last.receivedAt;
    patch(container, view.render(last.data, { now: last.now + ageMs, ageMs }));
  }

  /** @param {unknown} error */
  function onError(error) {
    if (hasCode(error, "unauthenticated")) return onUnauthenticated();
    isOld = true;
    showTrouble(error, last?.now);
    if (!last) container.replaceChildren();
    draw();
  }

  /** @param {T} data */
  function onData(data) {
    last = { data, now: nodeTime(), receivedAt: performance.now() };
    isOld = false;
    if (view.lacksLeader?.(data)) showTrouble(new ApiError("no_leader", ""));
    else showLive();
    draw();
  }

  async function load() {
    const slow = setTimeout(() => {
      if (!isOld && !signal.aborted) onError(new ApiError("slow", ""));
    }, SLOW_MS);
    return view.load(signal).finally(() => clearTimeout(slow));
  }

  const ticks = setInterval(() => document.hidden || isOld || draw(), TICK_MS);
  signal.addEventListener("abort", () => clearInterval(ticks));
  poll(signal, load, onData, onError);
}
