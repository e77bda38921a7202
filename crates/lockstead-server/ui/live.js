// The life of a view: it is loaded again and again, drawn, and marked while its data may be out of date.

import { hasCode, nodeTime } from "./api.js";
import { showLive, showOwnCopy, showTrouble } from "./connection.js";
import { byId, h, patch } from "./dom.js";
import { poll } from "./poll.js";
import { confirmConnection, quorumSignal } from "./quorum.js";

/** @import { View } from "./types.js" */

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
  /** @type {{ data: T, isStale: boolean, now: number, receivedAt: number } | undefined} */
  let last;
  let isCurrent = false;

  function draw() {
    container.classList.toggle("old", !isCurrent);
    if (!last) return;
    const { data, isStale, now, receivedAt } = last;
    const ageMs = isCurrent ? performance.now() - receivedAt : 0;
    const moment = { now: now + ageMs, ageMs, isCurrent, isStale };
    patch(container, view.render(data, moment));
  }

  async function load() {
    const lost = quorumSignal();
    const data = await view.load(signal);
    await confirmConnection(signal);
    return { data, isStale: lost.aborted };
  }

  /** @param {{ data: T, isStale: boolean }} loaded */
  function onData(loaded) {
    last = { ...loaded, now: nodeTime(), receivedAt: performance.now() };
    isCurrent = !loaded.isStale;
    if (isCurrent) showLive();
    else showOwnCopy();
    draw();
  }

  /** @param {unknown} error */
  function onError(error) {
    if (hasCode(error, "unauthenticated")) return onUnauthenticated();
    isCurrent = false;
    showTrouble(error, last?.now);
    if (!last) container.replaceChildren();
    draw();
  }

  const ticks = setInterval(
    () => isCurrent && !document.hidden && draw(),
    TICK_MS,
  );
  signal.addEventListener("abort", () => clearInterval(ticks));
  poll(signal, { load, onData, onError, intervalMs: view.intervalMs });
}
