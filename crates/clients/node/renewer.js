// The renewals of all locks of one client, on one timer. All times are in
// milliseconds.

import { deadlineOf, RENEW } from "./answers.js";
import { Call } from "./call.js";
import { now } from "./clock.js";
import { Schedule } from "./schedule.js";

/** @typedef {import("./lease.js").Lease} Lease */

const IN_FLIGHT = 16;
// A renewal that has had no turn for this long may go beyond IN_FLIGHT, so that
// stuck renewals, a slow link or a blocked event loop don't starve it.
const OVERDUE = 100;
const IN_FLIGHT_MAX = 256;
// Timers stand still while the machine is suspended.
const SLEEP_MAX = 1_000;
const WARNING_INTERVAL = 30_000;

export class Renewer {
  #cluster;
  /** @type {Schedule<Lease>} */
  #renewals = new Schedule();
  /** @type {Schedule<Lease>} */
  #deadlines = new Schedule();
  /** @type {Map<Lease, Call>} */
  #inFlight = new Map();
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

  /** @param {import("./cluster.js").Cluster} cluster */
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
    this.#renewals.set(lease, lease.deadline - lease.ttl * 0.75);
    this.#deadlines.set(lease, lease.deadline);
    this.#sleep(now());
  }

  /** @param {Lease} lease */
  forget(lease) {
    this.#renewals.delete(lease);
    this.#deadlines.delete(lease);
    this.#inFlight.get(lease)?.cancel(new Error("the lock has ended"));
  }

  #wake() {
    this.#wakesAt = Infinity;
    const time = now();
    for (const lease of this.#deadlines.take(time)) lease.lose("expired");
    this.#renewWhatIsDue(time);
  }

  /** @param {number} time */
  #renewWhatIsDue(time) {
    const room = IN_FLIGHT - this.#inFlight.size;
    const due = this.#renewals.take(time, room);
    const moreRoom = IN_FLIGHT_MAX - this.#inFlight.size - due.length;
    due.push(...this.#renewals.take(time - OVERDUE, moreRoom));
    for (const lease of due) this.#renew(lease, time);
    this.#sleep(time);
  }

  /** @param {number} time */
  #sleep(time) {
    const { size } = this.#inFlight;
    const delay = size < IN_FLIGHT ? 0 : OVERDUE;
    const due = size < IN_FLIGHT_MAX ? this.#renewals.next + delay : Infinity;
    const next = Math.min(due, this.#deadlines.next);
    if (next === Infinity) return;
    const at = Math.min(next, time + SLEEP_MAX);
    if (at >= this.#wakesAt) return;
    clearTimeout(this.#timer);
    this.#wakesAt = at;
    const pause = Math.max(1, Math.ceil(at - time));
    this.#timer = setTimeout(() => this.#wake(), pause).unref();
  }

  /**
   * @param {Lease} lease
   * @param {number} time
   */
  async #renew(lease, time) {
    if (lease.hasEnded) return;
    const call = new Call(this.#cluster, RENEW, {
      body: lease.proof,
      timeout: lease.deadline - time,
      patience: lease.patience,
      persists: true,
      mustBeValid: true,
      background: true,
      onTrouble: (trouble) => this.#note(lease, trouble),
    });
    this.#inFlight.set(lease, call);
    try {
      const reply = await call.reply;
      this.trouble = undefined;
      lease.extend(deadlineOf(reply), reply.answer.ttl_ms);
    } catch (error) {
      this.#takeFailure(lease, /** @type {NodeJS.ErrnoException} */ (error));
    }
    this.#inFlight.delete(lease);
    // On a blocked event loop a new connection may take longer than a node
    // allows, so the one that is free now goes to the oldest renewal without.
    for (const other of this.#inFlight.values()) {
      if (other.useIdleConnection()) break;
    }
    this.#renewWhatIsDue(now());
  }

  /**
   * @param {Lease} lease
   * @param {NodeJS.ErrnoException} error
   */
  #takeFailure(lease, { code, message }) {
    if (lease.hasEnded) return;
    if (code === "not_holder" || code === "wrong_cluster") {
      return lease.lose(code, message);
    }
    this.#renewals.set(lease, now() + lease.patience);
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
