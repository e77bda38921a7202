// The dialog that breaks a hold. It is bound to the fence that was shown when it opened, so it can't hit a later holder.

import { ApiError, hasCode, nodeTime, post } from "./api.js";
import { byId, h, patch } from "./dom.js";
import { clock, exactDuration } from "./format.js";
import { who } from "./holders.js";
import { text } from "./widgets.js";

/** @import { Holder } from "./types.js" */

const REASON_BYTES_MAX = 256;

const dialog = byId("break", HTMLDialogElement);
const form = byId("break-form", HTMLFormElement);
const fields = byId("break-fields", HTMLFieldSetElement);
const reason = byId("break-reason", HTMLInputElement);
const isDead = byId("break-dead", HTMLInputElement);
const submit = byId("break-submit", HTMLButtonElement);
const close = byId("break-close", HTMLButtonElement);
const error = byId("break-error", HTMLElement);
const result = byId("break-result", HTMLElement);

/** @type {{ name: string, fence: number } | undefined} */
let target;

close.onclick = closeBreakDialog;
form.onsubmit = (event) => {
  event.preventDefault();
  breakTarget();
};

/**
 * @param {string} name
 * @param {Holder} holder
 */
export function openBreakDialog(name, holder) {
  target = { name, fence: holder.fence };
  const names = holder.names.length > 1 ? holder.names : [name];
  patch(byId("break-target", HTMLElement), [
    h("dt", {}, names.length > 1 ? "Locks" : "Lock"),
    h(
      "dd",
      {},
      names.map((each) => h("div", { class: "name" }, text(each))),
    ),
    h("dt", {}, "Holder"),
    h("dd", {}, who(holder)),
    h("dt", {}, "Fence"),
    h("dd", {}, h("code", {}, String(holder.fence))),
  ]);
  form.reset();
  fields.hidden = submit.hidden = submit.disabled = false;
  patch(close, "Cancel");
  patch(error, null);
  patch(result, null);
  dialog.showModal();
}

export function closeBreakDialog() {
  dialog.close();
}

async function breakTarget() {
  const asked = target;
  const bytes = new TextEncoder().encode(reason.value).length;
  if (bytes > REASON_BYTES_MAX) {
    patch(
      error,
      `The reason has ${bytes} bytes. The limit is ${REASON_BYTES_MAX}.`,
    );
    return;
  }
  patch(error, null);
  submit.disabled = true;
  try {
    const body = {
      ...asked,
      reason: reason.value,
      holder_is_dead: isDead.checked,
    };
    const { free_in_ms } = await post("v1/admin/locks/break", body);
    // The dialog may have been opened for another hold meanwhile.
    if (target === asked) showBroken(free_in_ms);
  } catch (failure) {
    if (target !== asked) return;
    patch(error, text(explain(failure)));
    submit.disabled = false;
    reason.focus();
  }
}

/** @param {number} freeInMs */
function showBroken(freeInMs) {
  const free =
    freeInMs > 0
      ? `in ${exactDuration(freeInMs)}, at ${clock(nodeTime() + freeInMs)}`
      : "now";
  patch(result, `The hold is broken. What it held is free ${free}.`);
  fields.hidden = submit.hidden = true;
  patch(close, "Close");
  close.focus();
}

/** @param {unknown} failure */
function explain(failure) {
  if (hasCode(failure, "not_holder") || hasCode(failure, "not_held")) {
    return "Nothing was broken: this hold has ended already. Somebody else may hold the lock now.";
  }
  if (
    failure instanceof ApiError &&
    !["disconnected", "outcome_unknown"].includes(failure.code)
  ) {
    return `Nothing was broken: ${failure.message}.`;
  }
  return "The cluster did not confirm the break, so it may or may not have happened. It is safe to try again.";
}
