// The dialogs that change something. A request can't be taken back, so its dialog stays open until it has said what
// happened, or that this is not known.

import { ApiError } from "./api.js";
import { reload } from "./cache.js";
import { byId, h, patch } from "./dom.js";
import { clusterName } from "./members.js";
import { text } from "./text.js";

/** @import { Child, Identity } from "./types.js" */

/**
 * @typedef {object} Change
 * @property {string} id The same for every try of this change.
 * @property {[string, Child][]} facts What is about to change.
 * @property {(reason: string) => Promise<Child>} send Makes the change, and says what happened.
 * @property {string} noun Such as "the break".
 * @property {string} nothingHappened Such as "Nothing was broken".
 * @property {boolean} hasReason
 * @property {boolean} closesWhenDone The view shows the result, so the dialog need not.
 */

const REASON_BYTES_MAX = 256;
const SENDING = "Waiting for the cluster's answer…";
const TOO_LATE = `The request was already sent, and can't be cancelled. ${SENDING}`;

/**
 * The ids of the changes that may have been made by a try that got no answer.
 * @type {Set<string>}
 */
const unconfirmed = new Set();

export class ChangeDialog {
  #dialog;
  #form;
  #target;
  #fields;
  #reason;
  #submit;
  #close;
  #error;
  #result;
  #isSending = false;
  /** The user tried to leave while the request was under way. */
  #wasDismissed = false;

  /** @param {string} id The id of a dialog in index.html. The ids of its parts begin with it. */
  constructor(id) {
    this.#dialog = byId(id, HTMLDialogElement);
    this.#form = byId(`${id}-form`, HTMLFormElement);
    this.#target = byId(`${id}-target`, HTMLElement);
    this.#fields = byId(`${id}-fields`, HTMLFieldSetElement);
    this.#reason = byId(`${id}-reason`, HTMLInputElement);
    this.#submit = byId(`${id}-submit`, HTMLButtonElement);
    this.#close = byId(`${id}-close`, HTMLButtonElement);
    this.#error = byId(`${id}-error`, HTMLElement);
    this.#result = byId(`${id}-result`, HTMLElement);

    this.#close.onclick = () => this.#dialog.close();
    // A page can't refuse a second Escape. So the dialog opens again, whatever has closed it.
    this.#dialog.onclose = () => {
      if (!this.#isSending) return;
      this.#wasDismissed = true;
      patch(this.#result, TOO_LATE);
      this.#show(this.#close);
    };
  }

  /**
   * @param {Change} change
   * @param {Identity} identity
   */
  open(change, identity) {
    patch(this.#target, facts(identity, change.facts));
    this.#form.reset();
    this.#form.onsubmit = (event) => {
      event.preventDefault();
      this.#send(change);
    };
    this.#fields.hidden = this.#fields.disabled = !change.hasReason;
    this.#submit.hidden = false;
    patch(this.#close, "Cancel");
    patch(this.#error, null);
    patch(this.#result, null);
    this.#dialog.showModal();
  }

  /** @param {Change} change */
  async #send(change) {
    const reason = this.#reason.value;
    const mistake = change.hasReason && reasonError(reason);
    patch(this.#error, mistake);
    if (mistake) return this.#reason.focus();

    this.#wasDismissed = false;
    this.#close.focus();
    this.#isSending = this.#submit.disabled = true;
    patch(this.#result, SENDING);
    try {
      const result = await change.send(reason);
      unconfirmed.delete(change.id);
      this.#showResult(change, result);
    } catch (failure) {
      if (!isRefusal(failure)) unconfirmed.add(change.id);
      this.#showFailure(change, failure);
    }
    reload();
  }

  /**
   * @param {Change} change
   * @param {Child} result
   */
  #showResult(change, result) {
    this.#isSending = this.#submit.disabled = false;
    if (change.closesWhenDone && this.#dialog.open && !this.#wasDismissed)
      return this.#dialog.close();
    this.#fields.hidden = this.#submit.hidden = true;
    patch(this.#result, result);
    patch(this.#close, "Close");
    this.#show(this.#close);
  }

  /**
   * @param {Change} change
   * @param {unknown} failure
   */
  #showFailure(change, failure) {
    this.#isSending = this.#submit.disabled = false;
    patch(this.#result, null);
    patch(this.#error, text(explain(change, failure)));
    if (unconfirmed.has(change.id)) patch(this.#close, "Close");
    this.#show(change.hasReason ? this.#reason : this.#submit);
  }

  /** @param {HTMLElement} focused */
  #show(focused) {
    if (!this.#dialog.open) this.#dialog.showModal();
    focused.focus();
  }
}

/** Closes every dialog, except one whose request is under way. */
export function closeDialogs() {
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
}

/**
 * The cluster comes first, because the pages of two clusters look alike.
 * @param {Identity} identity
 * @param {[string, Child][]} rows
 */
function facts(identity, rows) {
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
function reasonError(reason) {
  if (reason.trim() === "") return "Give a reason. Spaces alone don't count.";
  const bytes = new TextEncoder().encode(reason).length;
  return bytes > REASON_BYTES_MAX
    ? `The reason has ${bytes} bytes. The limit is ${REASON_BYTES_MAX}.`
    : null;
}

/**
 * Whether the request surely changed nothing.
 * @param {unknown} failure
 * @returns {failure is ApiError}
 */
function isRefusal(failure) {
  return (
    failure instanceof ApiError &&
    !["disconnected", "outcome_unknown"].includes(failure.code)
  );
}

/**
 * @param {Change} change
 * @param {unknown} failure
 */
function explain({ id, noun, nothingHappened }, failure) {
  if (!isRefusal(failure))
    return `The cluster did not confirm ${noun}, so it may or may not have happened. It is safe to try again.`;
  return unconfirmed.has(id)
    ? `An earlier try got no answer, so ${noun} may or may not have happened. This try was refused: ${failure.message}.`
    : `${nothingHappened}: ${failure.message}.`;
}
