// One listener for each AbortSignal, however many calls share it. With more than
// ten, Node.js would warn the program of a leak.

"use strict";

/** @type {WeakMap<AbortSignal, { actions: Set<() => void>, listener: () => void }>} */
const watched = new WeakMap();

/**
 * @param {AbortSignal | undefined} signal
 * @param {() => void} action
 */
function addAbortAction(signal, action) {
  if (!signal) return;
  const known = watched.get(signal);
  if (known) {
    known.actions.add(action);
    return;
  }
  const actions = new Set([action]);
  const listener = () => actions.forEach((each) => each());
  watched.set(signal, { actions, listener });
  signal.addEventListener("abort", listener);
}

/**
 * @param {AbortSignal | undefined} signal
 * @param {() => void} action
 */
function removeAbortAction(signal, action) {
  const known = signal && watched.get(signal);
  known?.actions.delete(action);
  if (!signal || known?.actions.size !== 0) return;
  watched.delete(signal);
  signal.removeEventListener("abort", known.listener);
}

exports.addAbortAction = addAbortAction;
exports.removeAbortAction = removeAbortAction;
