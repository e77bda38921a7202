// The API key and the trusted CAs: where they come from, and how a key is changed.

"use strict";

const { crypto, fs, tls, util } = require("../platform/builtins.js");

/** @typedef {import("../platform/log.js").Log} Log */

// A JWT has up to 8,192 bytes. The rest is for a BOM, quotes and a line end.
const FILE_BYTES_MAX = 8_192 + 64;

class Key {
  /** @type {string | undefined} */
  #secret;
  /** @type {string | URL | undefined} */
  #file;

  /**
   * The options come first, then LOCKSTEAD_KEY, then LOCKSTEAD_KEY_FILE.
   *
   * @param {{ key?: unknown, keyFile?: unknown }} options
   * @param {boolean} secure whether the endpoints are https
   * @param {Log} log
   */
  constructor({ key, keyFile }, secure, log) {
    if (keyFile) {
      if (typeof keyFile !== "string" && !(keyFile instanceof URL)) {
        throw new TypeError("keyFile must be a path or a file URL");
      }
      this.#use(keyFile);
      return;
    }
    const { LOCKSTEAD_KEY, LOCKSTEAD_KEY_FILE } = process.env;
    this.#secret = checkKey(key === undefined ? LOCKSTEAD_KEY : key);
    if (key !== undefined || this.#secret || !LOCKSTEAD_KEY_FILE) return;
    if (secure) this.#use(LOCKSTEAD_KEY_FILE);
    else log.warn("LOCKSTEAD_KEY_FILE is ignored: a key needs https");
  }

  get secret() {
    return this.#secret;
  }

  /**
   * Returns another key to try after the cluster has refused some. The file is
   * read again, so a key can be changed while the program runs.
   *
   * @param {Set<string | undefined>} refused
   */
  other(refused) {
    try {
      // A pipe can be read only once.
      if (this.#file && fs.statSync(this.#file).isFile()) this.#use(this.#file);
    } catch {
      // The file is being replaced. The caller reports the refusal.
    }
    return refused.has(this.#secret) ? undefined : this.#secret;
  }

  /** @param {string | URL} file */
  #use(file) {
    this.#secret = readKey(file);
    this.#file = file;
  }
}

/** @param {unknown} key */
function checkKey(key) {
  if (!key) return undefined;
  if (typeof key !== "string") throw new TypeError("key must be a string");
  if (/^[ -~]*$/.test(key.trim())) return bare(key) || undefined;
  throw new TypeError("key must be one line of ASCII (see LOCKSTEAD_KEY)");
}

/** @param {string} key */
function bare(key) {
  return key.trim().replace(/^(["'])(.*)\1$/, "$2");
}

/**
 * A path for an error message. People give a key in place of a path.
 *
 * @param {string | URL} file
 */
function shown(file) {
  return String(file).replace(/(lsk_|eyJ)[\w.-]{32,}/g, "$1…");
}

/**
 * Replaces an error of `fs`, which has the whole path.
 *
 * @param {string} what
 * @param {string | URL} file
 * @param {unknown} error
 */
function unreadable(what, file, error) {
  const { code } = /** @type {NodeJS.ErrnoException} */ (error);
  const message = `${what} ${shown(file)} can't be read (${code})`;
  return Object.assign(new Error(message), { code });
}

/** @param {string | URL} file */
function readKey(file) {
  /** @param {string} why */
  const unusable = (why) => new Error(`the key file ${shown(file)} ${why}`);
  let bytes;
  try {
    bytes = readStart(file, FILE_BYTES_MAX + 1);
  } catch (error) {
    throw unreadable("the key file", file, error);
  }
  if (bytes.length > FILE_BYTES_MAX) {
    throw unusable(
      `has more than ${FILE_BYTES_MAX} bytes: no key in UTF-8 is so long`,
    );
  }
  const key = bare(new util.TextDecoder().decode(bytes));
  if (/^(lsk_|eyJ)[!-~]+$/.test(key)) return key;
  throw unusable(
    key ? "must be UTF-8 with one key, lsk_… or eyJ…" : "is empty",
  );
}

/**
 * The path may be wrong and lead to a disk, so this reads only a little.
 *
 * @param {string | URL} file
 * @param {number} bytesMax
 */
function readStart(file, bytesMax) {
  const bytes = Buffer.alloc(bytesMax);
  const descriptor = fs.openSync(file, "r");
  try {
    let length = 0;
    for (;;) {
      const read = fs.readSync(
        descriptor,
        bytes,
        length,
        bytesMax - length,
        null,
      );
      length += read;
      if (read === 0 || length === bytesMax) return bytes.subarray(0, length);
    }
  } finally {
    fs.closeSync(descriptor);
  }
}

/**
 * The TLS settings for an own CA, made once for all connections.
 *
 * @param {string | URL} file
 */
function trusting(file) {
  // Nodes want P-256. Offering it first saves a round trip, which on a blocked
  // event loop would take the handshake beyond the 10 s that a node allows.
  const ecdhCurve = "P-256:X25519:P-384:P-521";
  let ca;
  try {
    ca = new util.TextDecoder().decode(fs.readFileSync(file)).trim();
  } catch (error) {
    throw unreadable("the CA file", file, error);
  }
  try {
    // TLS itself would take a file without a certificate in silence.
    new crypto.X509Certificate(ca);
  } catch (cause) {
    const form = "PEM in UTF-8, with LF or CRLF";
    throw new Error(`the CA file ${file} must be ${form}`, { cause });
  }
  return tls.createSecureContext({ ca, ecdhCurve });
}

exports.Key = Key;
exports.trusting = trusting;
