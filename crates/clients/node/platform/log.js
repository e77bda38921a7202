// Messages for people: the logger, and warnings about how the client is used.

"use strict";

const TEXT_LENGTH_MAX = 200;
// A program that makes up option names must not fill the memory.
const WARNINGS_MAX = 100;
// Nor must one that makes up job names.
const JOB_WARNINGS_MAX = 1_000;
const JOB_WARNING_LENGTH_MAX = 1_000;
// What could steer a terminal.
const UNPRINTABLE = /[\p{C}\p{Zl}\p{Zp}]/gu;

/** @typedef {import("../index.js").Logger} Logger */

/** @type {Set<string>} */
const warned = new Set();
/** @type {Set<string>} */
const passedOn = new Set();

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
    if (!isNew(message, warned, WARNINGS_MAX)) return;
    process.emitWarning(message, "LocksteadWarning");
    this.warn(message);
  }

  /**
   * Reports what a node has said about the schedule or the zone of a job, once.
   *
   * @param {string} name
   * @param {unknown[]} warnings
   */
  passOn(name, warnings) {
    for (const warning of warnings) {
      if (typeof warning !== "string") continue;
      const text = warning.slice(0, JOB_WARNING_LENGTH_MAX);
      const message = escaped(`the job ${JSON.stringify(name)}: ${text}`);
      if (isNew(message, passedOn, JOB_WARNINGS_MAX)) this.alert(message);
    }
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
 * Adds a message to those that were seen, and says whether it was missing.
 *
 * @param {string} message
 * @param {Set<string>} seen is emptied when it is full
 * @param {number} countMax
 */
function isNew(message, seen, countMax) {
  if (seen.has(message)) return false;
  if (seen.size >= countMax) seen.clear();
  seen.add(message);
  return true;
}

/** @param {string} text */
function escaped(text) {
  return text.replace(
    UNPRINTABLE,
    (character) => `\\u{${character.codePointAt(0)?.toString(16)}}`,
  );
}

/**
 * Replaces what could steer a terminal or forge a line in a log.
 *
 * @param {string} text
 */
function printable(text) {
  return text.replace(UNPRINTABLE, "?");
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
    .replace(/(lsk_|eyJ)[\w.-]+|[0-9a-f]{32,}/g, "…")
    .replace(UNPRINTABLE, "?");
  const isCut = text.length > TEXT_LENGTH_MAX;
  return isCut ? `${clean.slice(0, TEXT_LENGTH_MAX)}…` : clean;
}

exports.harmless = harmless;
exports.Log = Log;
exports.printable = printable;
