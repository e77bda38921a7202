// One request to one address that renews several leases. It hands back those
// that it leaves undecided. All times are in milliseconds.

"use strict";

const {
  BATCH,
  deadlineOf,
  judgePart,
  RENEW,
} = require("../protocol/responses.js");
const { performance } = require("../platform/builtins.js");
const { RetryLoop } = require("../retry/loop.js");
const { now } = require("../platform/clock.js");

/**
 * @typedef {import("../transport/address.js").Address} Address
 * @typedef {import("../protocol/responses.js").Reply} Reply
 * @typedef {import("./hold.js").Lease} Lease
 *
 * @typedef {object} Listener
 * @property {(lease: Lease, reply: Reply) => void} onRenewed
 * @property {(lease: Lease, message: string) => void} onNotHolder
 * @property {(leases: Lease[], odd: Set<Lease>) => void} onUndecided is called
 *   once. The `odd` ones have got an answer that only a single call can clear
 *   up. If the batch is slow, one of the two above may still follow
 */

const OPERATIONS_MAX = 256;
const BODY_BYTES_MAX = 60_000;

/** @param {Lease} lease */
const operation = (lease) => ({ renew: lease.renewal });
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
  #address;
  #listener;
  #loop;
  /** The leases that still want its answer. */
  #waiting;
  #isHandedBack = false;
  /** Whether its last try has failed as a single call would have. */
  #isDown = false;
  /**
   * When its silence paused batches at the address.
   *
   * @type {number | undefined}
   */
  #pausedAt;

  /**
   * @param {import("../retry/cluster.js").Cluster} cluster
   * @param {Address} address
   * @param {Lease[]} leases
   * @param {Listener} listener
   */
  constructor(cluster, address, leases, listener) {
    this.#cluster = cluster;
    this.#address = address;
    this.#listener = listener;
    this.#waiting = new Set(leases);
    this.#loop = new RetryLoop(cluster, BATCH, {
      address,
      body: { operations: leases.map(operation) },
      // No further try starts, but a slow one is heard out.
      timeout: 0,
      hedgeDelay: Math.min(...leases.map((lease) => lease.hedgeDelay)),
      background: true,
      onFailure: ({ isDown = false }) => (this.#isDown = isDown),
      onSlow: (attempt) => this.#takeSilence(attempt),
    });
    this.ended = this.#loop.reply.then(
      (reply) => this.#take(leases, reply),
      () => this.#fail(),
    );
  }

  /** @param {Lease} lease one that has ended, or was renewed by another call */
  forget(lease) {
    if (!this.#waiting.delete(lease) || this.#waiting.size > 0) return;
    // A late answer would still end the pause.
    if (this.#pausedAt !== undefined) return;
    this.#loop.cancel(new Error("no lock needs the answer"));
  }

  useIdleConnection() {
    return this.#waiting.size > 0 && this.#loop.useIdleConnection();
  }

  /**
   * @param {Lease[]} leases
   * @param {Reply} reply
   */
  #take(leases, { answer: { answers }, sent }) {
    if (answers.length !== leases.length) {
      this.#isDown = false;
      return this.#fail();
    }
    this.#endPause();
    const { id, nodes } = this.#cluster;
    /** @type {Set<Lease>} */
    const odd = new Set();
    for (const [index, lease] of leases.entries()) {
      if (!this.#waiting.has(lease)) continue;
      const verdict = judgePart(answers[index], RENEW, lease.proof.name, id);
      const { answer, error } = verdict;
      if (answer && deadlineOf({ answer, sent }) > now()) {
        this.#waiting.delete(lease);
        this.#listener.onRenewed(lease, { answer, sent });
      } else if (error?.code === "not_holder") {
        this.#waiting.delete(lease);
        this.#listener.onNotHolder(lease, error.message);
      } else {
        if (verdict.trouble) nodes.failed(this.#address);
        if (!verdict.isDown) odd.add(lease);
      }
    }
    this.#handBack(odd);
  }

  /** @param {import("../retry/options.js").Try} attempt */
  #takeSilence({ started, exchange }) {
    // Whatever has silenced this connection may have hit the idle ones too.
    if (this.#address.answeredAt < started) this.#address.closeIdle();
    if (this.#isHandedBack) return;
    this.#cluster.nodes.failed(this.#address);
    if (exchange.mayHaveArrived) {
      this.#pausedAt = this.#address.batchFailedAt = performance.now();
    }
    this.#handBack();
  }

  #fail() {
    if (this.#isDown) {
      this.#endPause();
    } else if (this.#waiting.size > 0 && !this.#isHandedBack) {
      this.#address.batchFailedAt = performance.now();
    }
    this.#handBack();
  }

  /** The node was only slow, as it is while a leader is elected. */
  #endPause() {
    if (this.#address.batchFailedAt !== this.#pausedAt) return;
    this.#address.batchFailedAt = -Infinity;
  }

  /** @param {Set<Lease>} odd */
  #handBack(odd = new Set()) {
    if (this.#isHandedBack) return;
    this.#isHandedBack = true;
    this.#listener.onUndecided([...this.#waiting], odd);
  }
}

exports.Batch = Batch;
exports.fitting = fitting;
exports.OPERATIONS_MAX = OPERATIONS_MAX;
