// Messages for people: the logger, and warnings about how the client is used.

"use strict";

const TEXT_LENGTH_MAX = 200;
// A program that makes up option names must not fill the memory.
const WARNINGS_MAX = 100;

/** @typedef {import("./index.js").Logger} Logger */

/** @type {Set<string>} */
const warned = new Set();

/** A logger that may be missing, and whose failures never reach a lock. */
class Log {
  #logger;

  /** @param {Logger | undefined | null} logger */
  constructor(logger) {
    const methods = [logger?.debug, logger?.warn];
    if (logger && methods.some((method) => typeof method !== "function")) {
      throw new TypeError(
        "logger must have debug() and warn(), as console has",
      );
    }
    this.#logger = logger;
  }

  /** @param {string} message */
  debug(message) {
    this.#write("debug", message);
  }

  /** @param {string} message */
  warn(message) {
    this.#write("warn", message);
  }

  /**
   * Warns each time: the logger, or without one the process.
   *
   * @param {string} message
   */
  alert(message) {
    if (this.#logger) this.warn(message);
    else process.emitWarning(message, "LocksteadWarning");
  }

  /**
   * Reports a likely mistake in the program, once, also without a logger.
   *
   * @param {string} message
   */
  mistake(message) {
    if (warned.has(message)) return;
    if (warned.size >= WARNINGS_MAX) warned.clear();
    warned.add(message);
    process.emitWarning(message, "LocksteadWarning");
    this.warn(message);
  }

  /**
   * @param {"debug" | "warn"} level
   * @param {string} message
   */
  async #write(level, message) {
    try {
      await this.#logger?.[level](`lockstead: ${message}`);
    } catch {
      // There is nowhere left to report this.
    }
  }
}

/**
 * Makes a string from the network fit for a message. A proxy may echo the
 * request, so whatever looks like a token, request_id or key is taken out.
 *
 * @param {string} text
 */
function harmless(text) {
  const clean = text
    .slice(0, 2 * TEXT_LENGTH_MAX)
    .replace(/lsk_[\w-]+|[0-9a-f]{32,}/g, "…")
    .replace(/[\p{C}\p{Zl}\p{Zp}]/gu, "?");
  const isCut = text.length > TEXT_LENGTH_MAX;
  return isCut ? `${clean.slice(0, TEXT_LENGTH_MAX)}…` : clean;
}

exports.harmless = harmless;
exports.Log = Log;
