// What the dialogs that change something have in common: the facts at the top, the reason, and the errors.

import { ApiError } from "./api.js";
import { h } from "./dom.js";
import { clusterName } from "./members.js";
import { text } from "./text.js";

/** @import { Child, Identity } from "./types.js" */

const REASON_BYTES_MAX = 256;

/**
 * What a dialog is about to change. The cluster comes first, because the pages of two clusters look alike.
 * @param {Identity} identity
 * @param {[string, Child][]} rows
 */
export function facts(identity, rows) {
  /** @type {[string, Child]} */
  const cluster = ["Cluster", h("strong", {}, text(clusterName(identity)))];
  return [cluster, ...rows].map(([label, value]) => [
    h("dt", {}, label),
    h("dd", {}, value),
  ]);
}

/**
 * Why the node would refuse this reason, or null.
 * @param {string} reason
 */
export function reasonError(reason) {
  const bytes = new TextEncoder().encode(reason).length;
  return bytes > REASON_BYTES_MAX
    ? `The reason has ${bytes} bytes. The limit is ${REASON_BYTES_MAX}.`
    : null;
}

/**
 * @param {unknown} failure
 * @param {string} nothingHappened Such as "Nothing was broken".
 * @param {string} change Such as "the break".
 */
export function explain(failure, nothingHappened, change) {
  const isRefusal =
    failure instanceof ApiError &&
    !["disconnected", "outcome_unknown"].includes(failure.code);
  return isRefusal
    ? `${nothingHappened}: ${failure.message}.`
    : `The cluster did not confirm ${change}, so it may or may not have happened. It is safe to try again.`;
}

export function closeDialogs() {
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
}
