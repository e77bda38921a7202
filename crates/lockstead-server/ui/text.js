// Users' text: names, labels and reasons. It never becomes markup, and nothing in it can hide.
// Terminals have the same rule for escapes, in src/output/escapes.rs. Both are tested with tests/support/names.json.

import { h } from "./dom.js";

/** Characters that can't be seen, look like a space or a box, or change the direction of the text around them. */
const INVISIBLE = String.raw`[[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}\u2800\ufffc\u{1d159}]--[ ]]`;
const MARK = String.raw`[\p{M}--${INVISIBLE}]`;
const LETTER = String.raw`[\p{L}--\p{ASCII}--${INVISIBLE}]`;
/** An emoji of several characters. Keyboards also add a selector of the style to emoji that need none. */
const EMOJI = String.raw`[\p{RGI_Emoji}--\p{Any}]|[\p{Emoji}--\p{ASCII}][\ufe0e\ufe0f]`;
/** A zero-width non-joiner, a full-width space or a zero-width joiner between letters beyond ASCII. */
const SEPARATOR = String.raw`[\u200c\u3000\u200d](?<=${LETTER}${MARK}*.)(?=${MARK}*${LETTER})`;
/** A combining mark needs a base, or it would be drawn on a quote or an escape. */
const HIDDEN = String.raw`^ +| +$|(?:^${MARK}|${INVISIBLE})${MARK}*`;
/** The group has what is escaped. The other matches only skip the exceptions. */
const SCAN = `${EMOJI}|${SEPARATOR}|(${HIDDEN})`;
/** Most texts are plain ASCII. They skip the scan, which tries thousands of emoji. */
const PLAIN = /^(?! )[ -~]*(?<! )$/;
/** The escapes that the page and the command line write. */
const WRITTEN_ESCAPE =
  /^␣+|␣+$|\\(?:[tnr]|u[\da-f]{4}|u\{(?:10|[\da-f])?[\da-f]{1,4}\})/g;
/** Punctuation at the end belongs to the sentence around a URL. */
const URLS = /(\bhttps?:\/\/[^\s<>"]*[^\s<>".,;:!?')\]])/giu;
/** @type {Record<string, string | undefined>} */
const ESCAPES = { " ": "␣", "\t": "\\t", "\n": "\\n", "\r": "\\r" };

/**
 * It is compiled on first use, because that would delay the first screen.
 * @type {RegExp | undefined}
 */
let scan;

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
  return split(value)
    .map((part, index) => (index % 2 ? escapes(part) : part))
    .join("");
}

/**
 * The text that is meant, if `value` was copied from a place that shows escapes.
 * @param {string} value
 */
export function unescaped(value) {
  return value.replace(WRITTEN_ESCAPE, (written) => {
    if (written.startsWith("␣")) return " ".repeat(written.length);
    const short = Object.keys(ESCAPES).find((key) => ESCAPES[key] === written);
    const hex = written.replace(/[\\u{}]/g, "");
    return short ?? String.fromCodePoint(Number.parseInt(hex, 16));
  });
}

/**
 * Whether `part` is in `name`, by the rule of the API's `contains`: the case of letters is ignored.
 * @param {string} name
 * @param {string} part
 */
export function matches(name, part) {
  return name.toUpperCase().includes(part.toUpperCase());
}

/**
 * The parts of a text. Every second one must be escaped.
 * @param {string} value
 */
function split(value) {
  if (PLAIN.test(value)) return [value];
  scan ??= new RegExp(SCAN, "gv");
  const parts = [];
  let end = 0;
  for (const { 1: hidden, index } of value.matchAll(scan)) {
    if (!hidden) continue;
    parts.push(value.slice(end, index), hidden);
    end = index + hidden.length;
  }
  return [...parts, value.slice(end)];
}

/**
 * @param {string} value
 * @param {(part: string) => import("./types.js").Child} visible
 */
function isolated(value, visible) {
  const parts = split(value).map((part, index) =>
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
