// The dialog that pauses or resumes a job.

import { post } from "./api.js";
import { reload } from "./cache.js";
import { explain, facts, reasonError } from "./dialog.js";
import { byId, h, patch } from "./dom.js";
import { text } from "./text.js";

/** @import { Identity } from "./types.js" */

const ACTIONS = {
  pause: {
    label: "Pause",
    effect:
      "No run begins until the job is resumed, and it does not become overdue. A run that has begun goes on.",
  },
  resume: {
    label: "Resume",
    effect:
      "Hosts may run the job again, also for the present period. Periods that began during the pause don't make it overdue.",
  },
};

const dialog = byId("pause", HTMLDialogElement);
const form = byId("pause-form", HTMLFormElement);
const fields = byId("pause-fields", HTMLFieldSetElement);
const reason = byId("pause-reason", HTMLInputElement);
const submit = byId("pause-submit", HTMLButtonElement);
const error = byId("pause-error", HTMLElement);

/** @type {{ name: string, action: "pause" | "resume" } | undefined} */
let target;

byId("pause-close", HTMLElement).onclick = () => dialog.close();
form.onsubmit = (event) => {
  event.preventDefault();
  send();
};

/**
 * @param {string} name
 * @param {Identity} identity
 */
export function openPauseDialog(name, identity) {
  open("pause", name, identity);
}

/**
 * @param {string} name
 * @param {Identity} identity
 */
export function openResumeDialog(name, identity) {
  open("resume", name, identity);
}

/**
 * @param {"pause" | "resume"} action
 * @param {string} name
 * @param {Identity} identity
 */
function open(action, name, identity) {
  target = { name, action };
  const { label, effect } = ACTIONS[action];
  patch(byId("pause-title", HTMLElement), `${label} this job?`);
  patch(
    byId("pause-target", HTMLElement),
    facts(identity, [["Job", h("span", { class: "name" }, text(name))]]),
  );
  patch(byId("pause-effect", HTMLElement), effect);
  patch(submit, label);
  patch(error, null);
  form.reset();
  fields.hidden = fields.disabled = action === "resume";
  submit.disabled = false;
  dialog.showModal();
}

async function send() {
  const asked = target;
  const tooLong = reasonError(reason.value);
  patch(error, tooLong);
  if (!asked || tooLong) return;
  const { name, action } = asked;
  submit.disabled = true;
  try {
    const body = action === "pause" ? { name, reason: reason.value } : { name };
    await post(`v1/admin/jobs/${action}`, body);
    // The dialog may have been opened for another job meanwhile.
    if (target === asked) dialog.close();
    reload();
  } catch (failure) {
    if (target !== asked) return;
    patch(error, text(explain(failure, "Nothing was changed", "the change")));
    submit.disabled = false;
    submit.focus();
  }
}
