// The dialog that breaks a hold. It is bound to the fence that was shown when it opened, so it can't hit a later holder.

import { hasCode, nodeTime, post } from "./api.js";
import { reload } from "./cache.js";
import { explain, facts, reasonError } from "./dialog.js";
import { byId, h, patch } from "./dom.js";
import { exactDuration, zonedClock } from "./format.js";
import { who } from "./holders.js";
import { text } from "./text.js";

/** @import { Holder, Identity } from "./types.js" */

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

close.onclick = () => dialog.close();
form.onsubmit = (event) => {
  event.preventDefault();
  breakTarget();
};

/**
 * @param {string} name
 * @param {Holder} holder
 * @param {Identity} identity
 */
export function openBreakDialog(name, holder, identity) {
  target = { name, fence: holder.fence };
  const names = holder.names.length > 1 ? holder.names : [name];
  const locks = names.map((each) => h("div", { class: "name" }, text(each)));
  patch(
    byId("break-target", HTMLElement),
    facts(identity, [
      [names.length > 1 ? "Locks" : "Lock", locks],
      ["Holder", who(holder)],
      ["Fence", h("code", {}, String(holder.fence))],
    ]),
  );
  form.reset();
  fields.hidden = submit.hidden = submit.disabled = false;
  patch(close, "Cancel");
  patch(error, null);
  patch(result, null);
  dialog.showModal();
}

async function breakTarget() {
  const asked = target;
  const tooLong = reasonError(reason.value);
  patch(error, tooLong);
  if (tooLong) return;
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
    reload();
  } catch (failure) {
    if (target !== asked) return;
    patch(error, text(whyNotBroken(failure)));
    submit.disabled = false;
    reason.focus();
  }
}

/** @param {number} freeInMs */
function showBroken(freeInMs) {
  const free =
    freeInMs > 0
      ? `in ${exactDuration(freeInMs)}, at ${zonedClock(nodeTime() + freeInMs)}`
      : "now";
  patch(result, `The hold is broken. What it held is free ${free}.`);
  fields.hidden = submit.hidden = true;
  patch(close, "Close");
  close.focus();
}

/** @param {unknown} failure */
function whyNotBroken(failure) {
  if (hasCode(failure, "not_holder") || hasCode(failure, "not_held")) {
    return "Nothing was broken: this hold has ended already. Somebody else may hold the lock now.";
  }
  return explain(failure, "Nothing was broken", "the break");
}
