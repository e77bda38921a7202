// One request that renews several leases. It is only a first try: a lease that
// it leaves undecided goes on with a call of its own. All times are in
// milliseconds.

"use strict";

const { BATCH, deadlineOf, judgePart, RENEW } = require("./answers.js");
const { Call } = require("./call.js");
const { now } = require("./clock.js");

/**
 * @typedef {import("./addresses.js").Address} Address
 * @typedef {import("./answers.js").Reply} Reply
 * @typedef {import("./lease.js").Lease} Lease
 *
 * @typedef {object} Listener
 * @property {(lease: Lease, reply: Reply) => void} onRenewed
 * @property {(lease: Lease, message: string) => void} onNotHolder
 * @property {(leases: Lease[]) => void} onUndecided is called once. If the batch
 *   is slow, one of the two above may still follow for these leases
 * @property {() => void} onFailure the batch as a whole has failed, or is slow
 */

const OPERATIONS_MAX = 256;
const BODY_BYTES_MAX = 60_000;

/** @param {Lease} lease */
const operation = (lease) => ({ renew: lease.proof });
/** @param {object} value */
const bytesOf = (value) => Buffer.byteLength(JSON.stringify(value));

/**
 * The first leases, as many as fit into the body of one batch, and at least one.
 *
 * @param {Lease[]} leases
 */
function fitting(leases) {
  let bytes = bytesOf({ operations: [] });
  return leases.filter((lease, index) => {
    bytes += bytesOf(operation(lease)) + 1;
    return bytes <= BODY_BYTES_MAX || index === 0;
  });
}

class Batch {
  /** Resolves when the request is over, and the listener has heard all. */
  ended;
  #cluster;
  #listener;
  #call;
  /** The leases that still want its answer. */
  #waiting;
  #isHandedBack = false;

  /**
   * @param {import("./cluster.js").Cluster} cluster
   * @param {Lease[]} leases
   * @param {Listener} listener
   */
  constructor(cluster, leases, listener) {
    this.#cluster = cluster;
    this.#listener = listener;
    this.#waiting = new Set(leases);
    this.#call = new Call(cluster, BATCH, {
      body: { operations: leases.map(operation) },
      // No further try starts, but a slow one is heard out.
      timeout: 0,
      patience: Math.min(...leases.map((lease) => lease.patience)),
      background: true,
      onSlow: (address, started) => {
        // Whatever has silenced this connection may have hit the idle ones too.
        if (address.answeredAt < started) address.closeIdle();
        this.#fail(address);
      },
    });
    this.ended = this.#call.reply.then(
      (reply) => this.#take(leases, reply),
      () => this.#fail(),
    );
  }

  /** @param {Lease} lease one that has ended, or was renewed by another call */
  forget(lease) {
    if (!this.#waiting.delete(lease) || this.#waiting.size > 0) return;
    this.#call.cancel(new Error("no lock needs the answer"));
  }

  useIdleConnection() {
    return this.#call.useIdleConnection();
  }

  /**
   * @param {Lease[]} leases
   * @param {Reply} reply
   */
  #take(leases, { answer: { answers }, sent, address }) {
    if (answers.length !== leases.length) return this.#fail(address);
    const { id } = this.#cluster;
    for (const [index, lease] of leases.entries()) {
      if (!this.#waiting.has(lease)) continue;
      const [part, { name }] = [answers[index], lease.proof];
      const { answer, error, trouble } = judgePart(part, RENEW, name, id);
      if (answer && deadlineOf({ answer, sent }) > now()) {
        this.#waiting.delete(lease);
        this.#listener.onRenewed(lease, { answer, sent });
      } else if (error?.code === "not_holder") {
        this.#waiting.delete(lease);
        this.#listener.onNotHolder(lease, error.message);
      } else if (trouble && address) {
        this.#cluster.addresses.failed(address);
      }
    }
    this.#handBack();
  }

  /** @param {Address} [address] one that the single calls should ask last */
  #fail(address) {
    if (this.#waiting.size === 0 || this.#isHandedBack) return;
    if (address) this.#cluster.addresses.failed(address);
    this.#listener.onFailure();
    this.#handBack();
  }

  #handBack() {
    if (this.#isHandedBack) return;
    this.#isHandedBack = true;
    this.#listener.onUndecided([...this.#waiting]);
  }
}

exports.Batch = Batch;
exports.fitting = fitting;
exports.OPERATIONS_MAX = OPERATIONS_MAX;
