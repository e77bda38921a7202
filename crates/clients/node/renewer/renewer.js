// The renewals of all locks of one client, on one timer. A failed renewal is
// retried here, first by its retry loop, and then by `#tryAgain` or `#takeFailure`.
// Renewals that are due together share a batch. All times are in milliseconds.

"use strict";

const { deadlineOf, RENEW } = require("../protocol/responses.js");
const { Batch, fitting, OPERATIONS_MAX } = require("./batch.js");
const {
  clearTimeout,
  performance,
  setTimeout,
} = require("../platform/builtins.js");
const { RetryLoop } = require("../retry/loop.js");
const { now } = require("../platform/clock.js");
const { RenewerQueue } = require("./queue.js");
const { outsideTask } = require("../registry/task.js");

/** @typedef {import("./hold.js").Lease} Lease */

// How many requests are open at a time. A batch counts as one.
const IN_FLIGHT = 16;
// A renewal that has had no turn for this long may go beyond IN_FLIGHT, so that
// stuck renewals, a slow link or a blocked event loop don't starve it.
const OVERDUE = 100;
const IN_FLIGHT_MAX = 256;
// Only this many renewals hedge eagerly at a time, since each of their tries takes
// a file descriptor.
const EAGER_MAX = 8;
// Timers stand still while the machine is suspended.
const SLEEP_MAX = 1_000;
const WARNING_INTERVAL = 30_000;
// A renewal may be early by this part of its TTL to join a batch, so that locks
// which were taken at different times get into step.
const LEAD = 1 / 32;
// A lease whose batch has failed joins another one only if this part of its TTL
// is left. Single calls need the rest, in case every batch fails.
const RESERVE = 1 / 3;

class Renewer {
  #cluster;
  /** @type {RenewerQueue<Lease>} */
  #renewals = new RenewerQueue();
  /**
   * Those of `#renewals` that may join a batch, by when they may.
   *
   * @type {RenewerQueue<Lease>}
   */
  #joiners = new RenewerQueue();
  /** @type {RenewerQueue<Lease>} */
  #deadlines = new RenewerQueue();
  /** @type {Map<Lease, RetryLoop>} */
  #loops = new Map();
  /** @type {Set<Batch>} */
  #batches = new Set();
  /** @type {NodeJS.Timeout | undefined} */
  #timer;
  #wakesAt = Infinity;
  #warnedAt = -Infinity;
  /**
   * What has kept renewals from succeeding, since the last one that did.
   *
   * @type {string | undefined}
   */
  trouble;

  /** @param {import("../retry/cluster.js").Cluster} cluster */
  constructor(cluster) {
    this.#cluster = cluster;
  }

  /**
   * Renews a lease when a quarter of its TTL has passed, and tells it when its
   * deadline has come.
   *
   * @param {Lease} lease
   */
  watch(lease) {
    this.#renewals.set(lease, lease.due);
    this.#joiners.set(lease, lease.due - lease.ttl * LEAD);
    this.#deadlines.set(lease, lease.deadline);
    this.#sleep(now());
  }

  /** @param {Lease} lease */
  forget(lease) {
    this.#dequeue(lease);
    this.#deadlines.delete(lease);
    this.#stopAsking(lease);
  }

  /** @param {Lease} lease */
  #dequeue(lease) {
    this.#renewals.delete(lease);
    this.#joiners.delete(lease);
  }

  /** @param {Lease} lease */
  #stopAsking(lease) {
    this.#loops.get(lease)?.cancel(new Error("the answer is not needed"));
    this.#loops.delete(lease);
    for (const batch of this.#batches) batch.forget(lease);
  }

  /** When the next request may start. */
  get #nextTurn() {
    const inFlight = this.#loops.size + this.#batches.size;
    if (inFlight >= IN_FLIGHT_MAX) return Infinity;
    return this.#renewals.next + (inFlight < IN_FLIGHT ? 0 : OVERDUE);
  }

  #wake() {
    this.#wakesAt = Infinity;
    const time = now();
    for (const lease of this.#deadlines.peek(time)) lease.lose("expired");
    this.#renewWhatIsDue(time);
  }

  /** @param {number} time */
  #renewWhatIsDue(time) {
    while (this.#nextTurn <= time) {
      const address = this.#cluster.nodes.forBatch();
      const leases = address ? this.#joiners.peek(time, OPERATIONS_MAX) : [];
      if (address && leases.length > 1) {
        this.#renewTogether(address, fitting(leases));
      } else {
        this.#renewAlone(this.#renewals.peek(time, 1)[0], time);
      }
    }
    this.#sleep(time);
  }

  /** @param {number} time */
  #sleep(time) {
    const next = Math.min(this.#nextTurn, this.#deadlines.next);
    if (next === Infinity) return;
    const at = Math.min(next, time + SLEEP_MAX);
    if (at >= this.#wakesAt) return;
    clearTimeout(this.#timer);
    this.#wakesAt = at;
    const pause = Math.max(1, Math.ceil(at - time));
    this.#timer = outsideTask(() =>
      setTimeout(() => this.#wake(), pause).unref(),
    );
  }

  /**
   * @param {import("../transport/address.js").Address} address
   * @param {Lease[]} leases
   */
  async #renewTogether(address, leases) {
    for (const lease of leases) this.#dequeue(lease);
    const batch = new Batch(this.#cluster, address, leases, {
      onRenewed: (lease, reply) => this.#takeRenewal(lease, reply),
      onNotHolder: (lease, message) => lease.lose("not_holder", message),
      onUndecided: (undecided, odd) => this.#tryAgain(undecided, odd),
    });
    this.#batches.add(batch);
    await batch.ended;
    this.#batches.delete(batch);
    this.#useFreePlace();
  }

  /**
   * Goes on with the leases that a batch has left undecided.
   *
   * @param {Lease[]} leases
   * @param {Set<Lease>} odd those that need a single call
   */
  #tryAgain(leases, odd) {
    const time = now();
    const isOutage = this.#cluster.nodes.forBatch()?.hasJustFailed;
    // In an outage one lease goes alone, as a probe. It finds out which address
    // works, also the leader's own, and reports the trouble.
    const probe = isOutage && this.#loops.size === 0 ? leases[0] : undefined;
    for (const lease of leases) {
      const isUrgent = lease.deadline - time < lease.ttl * RESERVE;
      const isAlone = isUrgent || lease === probe || odd.has(lease);
      const isPaused = isOutage && !isAlone;
      const at = isPaused
        ? time + lease.hedgeDelay / 4
        : Math.min(lease.due, time);
      this.#renewals.set(lease, at);
      if (!isAlone) this.#joiners.set(lease, at);
    }
    this.#renewWhatIsDue(time);
  }

  /**
   * @param {Lease} lease
   * @param {number} time
   */
  async #renewAlone(lease, time) {
    this.#dequeue(lease);
    if (lease.hasEnded) return;
    const loop = new RetryLoop(this.#cluster, RENEW, {
      body: lease.renewal,
      timeout: lease.deadline - time,
      hedgeDelay: lease.hedgeDelay,
      persists: true,
      hedgesEagerly: this.#loops.size < EAGER_MAX,
      mustBeValid: true,
      background: true,
      onTrouble: (trouble) => this.#note(lease, trouble),
    });
    this.#loops.set(lease, loop);
    try {
      this.#takeRenewal(lease, await loop.reply);
    } catch (error) {
      // Otherwise the lease has ended, or a slow batch has renewed it.
      if (this.#loops.get(lease) === loop) {
        this.#takeFailure(lease, /** @type {NodeJS.ErrnoException} */ (error));
      }
    }
    this.#useFreePlace();
  }

  #useFreePlace() {
    // On a blocked event loop a new connection may take longer than a node
    // allows, so the one that is free now goes to the oldest renewal without.
    for (const other of [...this.#batches, ...this.#loops.values()]) {
      if (other.useIdleConnection()) break;
    }
    this.#renewWhatIsDue(now());
  }

  /**
   * @param {Lease} lease
   * @param {import("../protocol/responses.js").Reply} reply
   */
  #takeRenewal(lease, reply) {
    this.#stopAsking(lease);
    this.trouble = undefined;
    lease.extend(deadlineOf(reply), reply.answer.ttl_ms);
  }

  /**
   * @param {Lease} lease
   * @param {NodeJS.ErrnoException} error
   */
  #takeFailure(lease, { code, message }) {
    this.#loops.delete(lease);
    if (code === "not_holder" || code === "wrong_cluster") {
      return lease.lose(code, message);
    }
    if (code === "invalid_ttl" && !lease.isTtlRefused) {
      lease.isTtlRefused = true;
      return this.#renewals.set(lease, now());
    }
    this.#renewals.set(lease, now() + lease.hedgeDelay);
    this.#note(lease, message);
  }

  /**
   * @param {Lease} lease
   * @param {string} trouble
   */
  #note(lease, trouble) {
    this.trouble = lease.trouble = trouble;
    if (performance.now() - this.#warnedAt < WARNING_INTERVAL) return;
    this.#warnedAt = performance.now();
    this.#cluster.log.warn(`renewals are failing, and are retried: ${trouble}`);
  }
}

exports.Renewer = Renewer;
