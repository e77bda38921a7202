// The last file descriptors of the process, which the acquires of a busy client
// leave to renewals, releases and the program.

"use strict";

const { fs, setImmediate } = require("./builtins.js");

const SPARED_BY_WAITERS = 32;
// Other acquires pile up at a node that hangs.
const SPARED_BY_ACQUIRES = 8;

/**
 * Makes an agent refuse a new connection while only as many descriptors are
 * left as the request's option `spares` says.
 *
 * @param {import("node:http").Agent} agent
 */
function spareLastDescriptors(agent) {
  /** @type {any} Older types of Node.js lack this method. */
  const sockets = agent;
  /** @type {(options: { spares?: number }, done: (error: Error) => void) => unknown} */
  sockets.createConnection = (options, done) => {
    const { spares } = options;
    if (spares && areFewLeft(spares)) return done(shortage());
    // An HTTP mock may replace the prototype's method at any time.
    const { createConnection } = Object.getPrototypeOf(agent);
    const socket = createConnection.call(agent, options, done);
    if (!spares) return socket;
    // It gets its descriptor later, together with many others. And its host may
    // never take the connection.
    const check = () => {
      if (areFewLeft(spares, socket._handle?.fd)) socket.destroy(shortage());
    };
    const checkSoon = () => setImmediate(() => socket.connecting && check());
    checkSoon();
    socket.once("lookup", checkSoon);
    return socket.prependOnceListener("connect", check);
  };
  return agent;
}

function shortage() {
  const message = "too many open files for another acquire: raise `ulimit -n`";
  return Object.assign(new Error(message), { code: "EMFILE" });
}

/**
 * A new descriptor has the lowest free number. Only Linux tells the limit.
 *
 * @param {number} few
 * @param {number} [taken] the descriptor to judge. Default: the next one
 */
function areFewLeft(few, taken = -1) {
  let file;
  try {
    file = fs.openSync("/proc/self/limits", "r");
    const limits = fs.readFileSync(file, "latin1");
    const limit = Number(/^Max open files +(\d+)/m.exec(limits)?.[1]);
    return (taken < 0 ? file : taken) >= limit - Math.min(few, limit / 4);
  } catch (error) {
    return /** @type {NodeJS.ErrnoException} */ (error).code === "EMFILE";
  } finally {
    if (file !== undefined) fs.closeSync(file);
  }
}

exports.SPARED_BY_ACQUIRES = SPARED_BY_ACQUIRES;
exports.SPARED_BY_WAITERS = SPARED_BY_WAITERS;
exports.spareLastDescriptors = spareLastDescriptors;
