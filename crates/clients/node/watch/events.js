// Server-sent events: from bytes to blocks, and from a block to an event.

"use strict";

const { parse } = require("../protocol/responses.js");
const { harmless } = require("../platform/log.js");
const { isRecord } = require("../protocol/values.js");

/**
 * @typedef {import("../protocol/responses.js").Json} Json
 *
 * @typedef {object} Block a sign of life has at most an id
 * @property {string} [event]
 * @property {string} [data]
 * @property {string} [id]
 */

// A state is one line of up to about 100 MB.
const LINE_BYTES_MAX = 128 * 1024 * 1024;
const LINE_FEED = 0x0a;
const CHANGES = ["held", "renewed", "done", "cooldown", "ended"];

class LineTooLongError extends Error {
  message = "a line of the event stream is longer than 128 MiB";
}

/** The parser of one stream. It takes time linear in the length of a line. */
class Parser {
  /** @type {Buffer[]} */
  #parts = [];
  #lineBytes = 0;
  /** @type {Block} */
  #block = {};

  /**
   * Yields the blocks that this chunk completes.
   *
   * @param {Buffer} chunk
   * @returns {Generator<Block, void, undefined>}
   */
  *blocks(chunk) {
    for (let start = 0; start < chunk.length;) {
      const found = chunk.indexOf(LINE_FEED, start);
      const end = found < 0 ? chunk.length : found;
      this.#parts.push(chunk.subarray(start, end));
      this.#lineBytes += end - start;
      if (this.#lineBytes > LINE_BYTES_MAX) throw new LineTooLongError();
      if (found < 0) return;
      start = end + 1;
      const line = this.#takeLine();
      if (line) this.#addField(line);
      else yield this.#takeBlock();
    }
  }

  /** Only a whole line is decoded, since a chunk may end inside a character. */
  #takeLine() {
    const line = Buffer.concat(this.#parts).toString();
    this.#parts = [];
    this.#lineBytes = 0;
    return line.endsWith("\r") ? line.slice(0, -1) : line;
  }

  /** @param {string} line */
  #addField(line) {
    const [field] = line.split(":", 1);
    const value = line.slice(field.length + 1).replace(/^ /, "");
    const block = this.#block;
    if (field === "event" || field === "id") block[field] = value;
    if (field !== "data") return;
    block.data = block.data === undefined ? value : `${block.data}\n${value}`;
    if (block.data.length > LINE_BYTES_MAX) throw new LineTooLongError();
  }

  #takeBlock() {
    const block = this.#block;
    this.#block = {};
    return block;
  }
}

/**
 * The meaning of a block: an event without its id, or why the stream is of no
 * further use, or nothing for the caller.
 *
 * @param {Block} block
 * @returns {{ event?: Json, trouble?: string }}
 */
function decode({ event: type = "", data = "" }) {
  if (type === "end") {
    const message = parse(data)?.error?.message;
    const said = typeof message === "string" ? `: ${harmless(message)}` : "";
    return { trouble: `the node ended the stream${said}` };
  }
  if (type === "state") {
    const holds = parse(data)?.holds;
    if (Array.isArray(holds) && holds.every(isHold)) {
      return { event: { type, holds: holds.map(completeHold) } };
    }
  } else if (CHANGES.includes(type)) {
    const hold = parse(data);
    if (isHold(hold)) return { event: { type, hold: completeHold(hold) } };
  } else {
    return {};
  }
  return { trouble: `an event "${type}" is malformed` };
}

/**
 * @param {unknown} hold
 * @returns {hold is Json}
 */
function isHold(hold) {
  if (!isRecord(hold)) return false;
  return typeof hold.name === "string" && Number.isInteger(hold.fence);
}

/** @param {Json} hold */
function completeHold(hold) {
  return { ...hold, why: hold.why ?? null };
}

exports.decode = decode;
exports.LineTooLongError = LineTooLongError;
exports.Parser = Parser;
