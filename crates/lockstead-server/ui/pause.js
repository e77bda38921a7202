// The dialog that pauses or resumes a job or a lock.

import { post } from "./api.js";
import { ChangeDialog } from "./dialog.js";
import { byId, h, patch } from "./dom.js";
import { text } from "./text.js";

/** @import { Identity } from "./types.js" */

const LABELS = { pause: "Pause", resume: "Resume", job: "Job", lock: "Lock" };
const EFFECTS = {
  job: {
    pause:
      "No run begins until the job is resumed, and it does not become overdue. A run that has begun goes on.",
    resume:
      "Hosts may run the job again, also for the present period. Periods that began during the pause don't make it overdue.",
  },
  lock: {
    pause:
      "Nobody new gets the lock until it is resumed. Its holders go on, and waiters keep their places.",
    resume: "The lock is granted again, first to those who wait for it.",
  },
};

const READERS = {
  job: "Every host that tries to run the job sees it.",
  lock: "Everyone who asks for the lock sees it.",
};

const dialog = new ChangeDialog("pause");

/**
 * @param {"job" | "lock"} kind
 * @param {"pause" | "resume"} action
 * @param {string} name
 * @param {Identity} identity
 */
export function openPauseDialog(kind, action, name, identity) {
  const hasReason = action === "pause";
  patch(byId("pause-title", HTMLElement), `${LABELS[action]} this ${kind}?`);
  patch(byId("pause-effect", HTMLElement), EFFECTS[kind][action]);
  patch(byId("pause-reason-help", HTMLElement), READERS[kind]);
  patch(byId("pause-submit", HTMLElement), LABELS[action]);
  dialog.open(
    {
      id: `${action} ${kind} ${name}`,
      facts: [[LABELS[kind], h("span", { class: "name" }, text(name))]],
      async send(reason) {
        const body = hasReason ? { name, reason } : { name };
        await post(`v1/admin/${kind}s/${action}`, body);
        return `The ${kind} is ${action}d.`;
      },
      noun: `the ${action}`,
      nothingHappened: "Nothing was changed",
      hasReason,
      closesWhenDone: true,
    },
    identity,
  );
}
