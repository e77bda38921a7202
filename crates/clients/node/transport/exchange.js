// One HTTP request and its response, with no time limit of its own.

"use strict";

const { http, https, net, tls } = require("../platform/builtins.js");
const { now } = require("../platform/clock.js");
const { SPARED_BY_WAITERS } = require("../platform/descriptors.js");

const BODY_BYTES_MAX = 32 * 1024 * 1024;

/**
 * @typedef {import("../protocol/responses.js").Failure} Failure
 * @typedef {import("../protocol/responses.js").Response} Response
 */

class Exchange {
  /** The time before the first byte could leave. */
  sent = now();
  /** Whether the other side has accepted the connection. */
  isConnected = false;
  /** Whether the other side may have got the request. */
  mayHaveArrived = false;
  /** How many steps towards a new connection it has made. */
  steps = 0;
  /** Whether a response has begun. */
  hasHead = false;
  /** @type {Promise<Response | Failure>} */
  outcome;
  #request;
  #isOver = false;
  /** @type {number | undefined} */
  #status;

  /**
   * @param {import("./address.js").Address} address
   * @param {string} path
   * @param {object} options
   * @param {Record<string, string>} [options.headers]
   * @param {() => object} [options.content] makes it a POST. It is called once
   *   there is a connection
   * @param {number} [options.spares] how many file descriptors it leaves to others
   * @param {boolean} [options.background] don't keep the program running
   */
  constructor(address, path, { headers, content, background, spares }) {
    const { isSecure, hostname, port, prefix } = address;
    const request = (isSecure ? https : http).request({
      hostname,
      port,
      path: prefix + path,
      agent: spares === SPARED_BY_WAITERS ? address.crowdAgent : address.agent,
      ...(spares && { spares }),
      method: content ? "POST" : "GET",
      headers: {
        "content-type": "application/json",
        "accept-encoding": "identity",
        ...headers,
      },
    });
    this.#request = request;
    const send = () => {
      if (request.socket?.destroyed) return;
      this.mayHaveArrived = true;
      if (request.writableEnded) return;
      request.end(content && JSON.stringify(content()));
    };
    request.on("socket", (socket) => {
      if (background) socket.unref();
      this.isConnected = request.reusedSocket;
      if (request.reusedSocket) return send();
      for (const step of ["lookup", "connect", "secureConnect"]) {
        socket.once(step, () => (this.steps += 1));
      }
      socket.once("connect", () => (this.isConnected = true));
      const ready = isSecure ? "secureConnect" : "connect";
      socket.once(ready, send);
      // A socket of an HTTP mock, such as nock's, connects only after the request.
      if (socket.constructor !== (isSecure ? tls.TLSSocket : net.Socket))
        send();
    });
    this.outcome = new Promise((resolve) => {
      request.on("error", resolve);
      request.on("close", () => {
        if (!this.hasHead) resolve(new Error("the connection was closed"));
      });
      request.on("response", (response) => this.#read(response, resolve));
    });
  }

  /** After a failure: whether the other side may have closed it while idle. */
  get wasIdle() {
    return this.#request.reusedSocket && !this.hasHead;
  }

  /**
   * After a failure: whether the other side may have stopped waiting for the
   * request. A node then closes the connection, and haproxy sends a 408 first.
   */
  get mayHaveBeenLate() {
    return this.isConnected && (!this.hasHead || this.#status === 408);
  }

  /** Closes the connection, and so withdraws the request. */
  close() {
    if (!this.#isOver) this.#request.destroy();
  }

  /**
   * @param {import("node:http").IncomingMessage} response
   * @param {(outcome: Response | Failure) => void} resolve
   */
  #read(response, resolve) {
    this.hasHead = true;
    this.#status = response.statusCode;
    /** @type {Buffer[]} */
    const chunks = [];
    let bytes = 0;
    response.on("data", (/** @type {Buffer} */ chunk) => {
      chunks.push(chunk);
      bytes += chunk.length;
      if (bytes <= BODY_BYTES_MAX) return;
      resolve(new Error("the response is larger than 32 MiB"));
      this.close();
    });
    response.on("error", () => resolve(new Error("the response was cut off")));
    response.on("end", () => {
      this.#isOver = true;
      const { statusCode: status = 0, headers } = response;
      resolve({ status, headers, text: Buffer.concat(chunks).toString() });
    });
  }
}

exports.Exchange = Exchange;
