// Users' text: names, labels and reasons. It never becomes markup, and nothing in it can hide.

import { h } from "./dom.js";

/** Characters that can't be seen, that look like a space, or that change the direction of the text around them. */
const INVISIBLE = String.raw`(?! )[\p{Cc}\p{Cf}\p{Z}\p{Default_Ignorable_Code_Point}\u2800]`;
/** U+FE0F after an emoji only gives it colour. */
const EMOJI_STYLE = String.raw`(?<=\p{Extended_Pictographic})\ufe0f`;
const HIDDEN = new RegExp(`(^ +| +$|(?!${EMOJI_STYLE})${INVISIBLE})`, "gu");
/** Punctuation at the end belongs to the sentence around a URL. */
const URLS = /(\bhttps?:\/\/[^\s<>"]*[^\s<>".,;:!?')\]])/giu;
/** @type {Record<string, string | undefined>} */
const ESCAPES = { " ": "␣", "\t": "\\t", "\n": "\\n", "\r": "\\r" };

/**
 * A user's text. It can't reorder its neighbours. Invisible characters, and spaces at its ends, are shown as escapes.
 * @param {string} value
 */
export function text(value) {
  return isolated(value, (part) => part);
}

/**
 * Like `text`, with a link for each http or https URL.
 * @param {string} value
 */
export function linkedText(value) {
  return isolated(value, (part) =>
    part.split(URLS).map((piece, index) => (index % 2 ? link(piece) : piece)),
  );
}

/**
 * A user's text for a place that takes no elements.
 * @param {string} value
 */
export function escaped(value) {
  return value.replace(HIDDEN, escapes);
}

/**
 * Whether `part` is in `name`, by the rule of the API's `contains`: only the case of ASCII letters is ignored.
 * @param {string} name
 * @param {string} part
 */
export function matches(name, part) {
  const fold = (/** @type {string} */ value) =>
    value.replace(/[A-Z]/g, (letter) => letter.toLowerCase());
  return fold(name).includes(fold(part));
}

/**
 * @param {string} value
 * @param {(part: string) => import("./types.js").Child} visible
 */
function isolated(value, visible) {
  const parts = value
    .split(HIDDEN)
    .map((part, index) =>
      index % 2 ? h("span", { class: "escape" }, escapes(part)) : visible(part),
    );
  return h("bdi", {}, parts);
}

/** @param {string} characters */
function escapes(characters) {
  const escape = (/** @type {string} */ character) => {
    const hex = (character.codePointAt(0) ?? 0).toString(16).padStart(4, "0");
    return ESCAPES[character] ?? (hex.length > 4 ? `\\u{${hex}}` : `\\u${hex}`);
  };
  return [...characters].map(escape).join("");
}

/**
 * A URL stays text if it leads to another host than it seems to: one behind an `@`, or one with look-alike letters.
 * @param {string} candidate
 */
function link(candidate) {
  if (!URL.canParse(candidate)) return candidate;
  const { href, protocol, hostname, username, password } = new URL(candidate);
  const isPlain =
    username + password === "" &&
    candidate.toLowerCase().startsWith(`${protocol}//${hostname}`);
  return isPlain
    ? h("a", { href, target: "_blank", rel: "noopener noreferrer" }, candidate)
    : candidate;
}
