// The life of a view: it is loaded again and again, drawn, and marked while its data may be out of date.

import { hasCode, nodeTime } from "./api.js";
import { reload } from "./cache.js";
import {
  showLive,
  showOldData,
  showOwnCopy,
  showTrouble,
} from "./connection.js";
import { byId, h, patch } from "./dom.js";
import { poll, stopwatch } from "./poll.js";
import { confirmConnection, lastCurrentTime, quorumSignal } from "./quorum.js";

/** @import { View } from "./types.js" */

/**
 * @template T
 * @typedef {object} Loaded
 * @property {T} data
 * @property {boolean} isStale It was read without a quorum.
 * @property {number} now When it came, by the node's wall clock.
 * @property {() => number} sinceAnswer
 * @property {number} [currentTime] The time of the last answer with a quorum, if there was one.
 */

const TICK_MS = 1000;

const container = byId("view", HTMLElement);

/**
 * The age of the answer for which the page says "Live". It outlasts a view, so that changing the view or the search
 * again and again does not put off the warning.
 * @type {(() => number) | undefined}
 */
let sinceLive;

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
  /** @type {Loaded<T> | undefined} */
  let last;
  let isCurrent = false;

  function draw() {
    container.classList.toggle("old", !isCurrent);
    if (!last) return;
    const { data, isStale, now, sinceAnswer } = last;
    const ageMs = isCurrent ? sinceAnswer() : 0;
    const moment = { now: now + ageMs, ageMs, isCurrent, isStale };
    patch(container, view.render(data, moment));
  }

  /** @param {Loaded<T>} loaded */
  function onData(loaded) {
    last = loaded;
    isCurrent = !loaded.isStale;
    sinceLive = isCurrent ? loaded.sinceAnswer : undefined;
    if (isCurrent) showLive();
    else showOwnCopy(loaded.currentTime);
    draw();
  }

  /** @param {unknown} error */
  function onError(error) {
    isCurrent = false;
    sinceLive = undefined;
    if (hasCode(error, "unauthenticated")) return onUnauthenticated();
    // The results of a long search are kept for longer than this, and must not come back as live.
    if (hasCode(error, "overdue")) reload();
    if (last) showOldData(error, last.currentTime);
    else showTrouble(error);
    // The rows of an earlier search are no answer to this one.
    if (!last) container.replaceChildren();
    draw();
  }

  const ticks = setInterval(
    () => isCurrent && !document.hidden && draw(),
    TICK_MS,
  );
  signal.addEventListener("abort", () => clearInterval(ticks));
  poll(signal, {
    load: () => load(view, signal),
    onData,
    onError,
    intervalMs: view.intervalMs,
    sinceAnswer: sinceLive,
  });
}

/**
 * @template T
 * @param {View<T>} view
 * @param {AbortSignal} signal
 * @returns {Promise<Loaded<T>>}
 */
async function load(view, signal) {
  const lost = quorumSignal();
  const sinceStart = stopwatch();
  const data = await view.load(signal);
  await confirmConnection(signal);
  const now = nodeTime();
  const confirmed = lastCurrentTime();
  return {
    data,
    isStale: lost.aborted,
    now,
    sinceAnswer: stopwatch(),
    // The first answers of a load may be much older than its last.
    currentTime: confirmed && Math.min(confirmed, now - sinceStart()),
  };
}
