// The last file descriptors of the process, which a crowd of waiters leaves to
// renewals, releases and the program.

"use strict";

const { fs } = require("./builtins.js");

const SPARED = 32;

/**
 * Makes an agent refuse new connections while only those descriptors are left.
 *
 * @param {import("node:http").Agent} agent
 */
function spareLastDescriptors(agent) {
  /** @type {any} Older types of Node.js lack this method. */
  const sockets = agent;
  const connect = sockets.createConnection.bind(agent);
  /** @type {(options: object, done: (error: Error) => void) => unknown} */
  sockets.createConnection = (options, done) => {
    if (areFewLeft()) return done(shortage());
    const socket = connect(options, done);
    // It gets its descriptor only after the look-up, which many may share.
    return socket.prependOnceListener("connect", () => {
      if (areFewLeft()) socket.destroy(shortage());
    });
  };
  return agent;
}

function shortage() {
  const message = "too many open files for another waiter: raise `ulimit -n`";
  return Object.assign(new Error(message), { code: "EMFILE" });
}

/** A new descriptor has the lowest free number. Only Linux tells the limit. */
function areFewLeft() {
  let file;
  try {
    file = fs.openSync("/proc/self/limits", "r");
    const limits = fs.readFileSync(file, "latin1");
    const limit = Number(/^Max open files +(\d+)/m.exec(limits)?.[1]);
    return file >= limit - Math.min(SPARED, limit / 4);
  } catch (error) {
    return /** @type {NodeJS.ErrnoException} */ (error).code === "EMFILE";
  } finally {
    if (file !== undefined) fs.closeSync(file);
  }
}

exports.spareLastDescriptors = spareLastDescriptors;
