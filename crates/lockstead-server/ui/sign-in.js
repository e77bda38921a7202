// The form that asks for an API key.

import { hasKey, setKey } from "./api.js";
import { byId, patch } from "./dom.js";

const form = byId("sign-in", HTMLFormElement);
const input = byId("key", HTMLInputElement);
const error = byId("sign-in-error", HTMLElement);

/**
 * Forgets the key that the node refused, if there is one, and asks for another.
 * @param {() => void} onKey
 */
export function askForKey(onKey) {
  patch(error, hasKey() && "The key is unknown, has expired or was revoked.");
  setKey(null);
  form.hidden = false;
  input.focus();
  form.onsubmit = (event) => {
    event.preventDefault();
    const secret = input.value.trim();
    if (!/^lsk_[!-~]+$/.test(secret)) {
      patch(
        error,
        "This is not an API key. A key begins with lsk_ and has only ASCII characters, without spaces.",
      );
      return;
    }
    setKey(secret);
    form.reset();
    form.hidden = true;
    onKey();
  };
}

/** The reload also drops everything that the key has loaded. */
export function signOut() {
  setKey(null);
  location.reload();
}
