// One acquire, from the queue in the client to a grant that is still valid.

"use strict";

const { AdmissionEntry } = require("../admission/admission.js");
const { ACQUIRE, deadlineOf, LIVEZ } = require("../protocol/responses.js");
const {
  crypto,
  os,
  path,
  performance,
  util,
} = require("../platform/builtins.js");
const { RetryLoop } = require("../retry/loop.js");
const { callerHolds, noteBareAcquire } = require("../registry/caller-holds.js");
const { endsWithin, now, TIMER_MAX } = require("../platform/clock.js");
const { HeldError, UnavailableError } = require("../protocol/errors.js");
const { CleanupCancel } = require("../cleanup/cancel.js");
const {
  AcquireInFlight,
  HeldToken,
  isNested,
  releasesOf,
} = require("../registry/registry.js");
const { claimsOfTask } = require("../registry/task.js");

/**
 * @typedef {import("../protocol/responses.js").Json} Json
 * @typedef {import("../protocol/responses.js").Reply} Reply
 * @typedef {import("../registry/claim.js").Claim} Claim
 * @typedef {import("../protocol/values.js").Terms} Terms
 * @typedef {{ started: number, wait: number, timeout: number, signal?: AbortSignal, holds?: string, skipsWait?: boolean, onAdmitted?: () => void }} Time
 *
 * @typedef {object} Shared what the acquires of one client share
 * @property {import("../admission/waiters.js").Waiters} waiters
 * @property {import("../cleanup/queue.js").CleanupQueue} cleanupQueue
 * @property {{ check(name: string, keep: number, time: Time): Promise<void> }} keepCheck
 */

const LABEL_BYTES_MAX = 256;

/** @template Lease */
class AcquireCall {
  #shared;
  #cluster;
  #claim;
  #terms;
  #guard;

  /**
   * @param {Shared} shared
   * @param {Claim} claim
   * @param {Terms} terms
   * @param {(granted: Reply) => Lease} [guard]
   */
  constructor(shared, claim, terms, guard) {
    this.#shared = shared;
    this.#cluster = claim.cluster;
    this.#claim = claim;
    this.#terms = terms;
    this.#guard = guard;
  }

  /**
   * Resolves to a grant that is still valid, and to its lease if it is a guard's.
   *
   * @returns {Promise<{ answer: Json, lease?: Lease }>}
   */
  async run() {
    const { wait, signal } = this.#terms;
    const { timeout } = this.#cluster;
    const holds = wait > 0 ? callerHolds() : undefined;
    if (!this.#guard) noteBareAcquire();
    const time = { started: performance.now(), wait, timeout, signal, holds };
    /** @param {Partial<Time>} [how] */
    const acquire = (how) => this.#acquireInTurn({ ...time, ...how });
    if (holds === undefined) return acquire();
    const waitEnd = time.started + wait;
    return this.#shared.waiters.run(
      this.#claim,
      this.#terms,
      holds,
      waitEnd,
      acquire,
    );
  }

  /** @param {Time} time */
  async #acquireInTurn(time) {
    const entry = new AdmissionEntry(this.#cluster.admission);
    try {
      if (!entry.hasPlace) {
        time.timeout += await entry.queue(timeLeft(time), time.signal);
      }
      time.onAdmitted?.();
      return await this.#acquireAdmitted(time, entry);
    } finally {
      entry.close();
    }
  }

  /**
   * @param {Time} time
   * @param {AdmissionEntry} entry
   */
  async #acquireAdmitted(time, entry) {
    const claim = this.#claim;
    const guard = this.#guard;
    const own = mayWait(time) ? claimsOfTask() : [];
    // A new client must find out whether those locks are in its own cluster.
    if (!this.#cluster.id && (isNested(claim) || claim.blockedBy(own))) {
      await this.#cluster.call(LIVEZ, time);
    }
    this.#warnIfBlocked(own);
    for (;;) {
      const like = claim.key ? releasesOf(claim) : [];
      const earlier = like.find((release) => release.claim?.isLike(claim));
      if (earlier) {
        await this.#awaitRelease(earlier.ended, time);
        continue;
      }
      // No await may come between the check above and the start of the flight,
      // or between the check below and the guard.
      const purpose = { isForGuard: guard !== undefined };
      const flight = claim.key
        ? new AcquireInFlight(claim, purpose)
        : undefined;
      try {
        const granted = await this.#obtain(time, entry);
        const { answer } = granted;
        const freeing = flight?.releases.find(
          (one) => one.token === answer.token,
        );
        if (!freeing) {
          if (flight && !guard) HeldToken.joinBare(answer.token);
          return { answer, lease: guard?.(granted) };
        }
        await this.#awaitRelease(freeing.ended, time);
      } finally {
        flight?.end();
      }
    }
  }

  /** @param {Claim[]} own what the caller holds */
  #warnIfBlocked(own) {
    const name = this.#claim.blockedBy(own);
    if (name === undefined) return;
    const held = `${JSON.stringify(name)} is already held by this task, which now waits for itself`;
    this.#cluster.log.alert(
      this.#claim.isPool
        ? `every lock of the pool with ${held}`
        : `the lock ${held}; give both calls the same owner and terms to nest them`,
    );
  }

  /**
   * @param {Promise<unknown>} ended
   * @param {Time} time
   */
  async #awaitRelease(ended, time) {
    const { signal } = time;
    const left = timeLeft(time);
    const hasEnded = await endsWithin(ended, Math.min(left, TIMER_MAX), signal);
    signal?.throwIfAborted();
    if (hasEnded) return;
    const message =
      "no node could answer: this owner's last release of the lock is still unanswered";
    throw new UnavailableError(message, { code: "unavailable" });
  }

  /**
   * @param {Time} time
   * @param {AdmissionEntry} entry
   * @returns {Promise<Reply>}
   */
  async #obtain(time, entry) {
    const { signal } = time;
    const claim = this.#claim;
    const terms = this.#terms;
    const { keepCheck, cleanupQueue } = this.#shared;
    const { owner, due } = terms;
    const { names } = claim;
    const [name] = names;
    const locks = names.length > 1 ? { names } : { name };
    const request = {
      ...(claim.isPool ? { any_of: names } : locks),
      mode: terms.shared ? "shared" : undefined,
      limit: terms.limit,
      permits: terms.permits,
      ttl_ms: terms.ttl,
      owner,
      // The nodes then refuse the late releases of this owner's earlier uses.
      new_use: owner === undefined ? undefined : true,
      delay_ms: terms.delay,
      unless_done: terms.unlessDone,
      schedule: due?.schedule,
      zone: due?.zone,
      zone_rule: due?.zoneRule,
      at: due?.at,
      // Labels would replace those of the outer guard.
      metadata: isNested(claim) ? undefined : withProgram(terms.labels),
    };
    await keepCheck.check(name, terms.keep, time);
    for (;;) {
      const body = {
        ...request,
        request_id: crypto.randomBytes(16).toString("hex"),
      };
      const cleanup = new CleanupCancel(this.#cluster, cleanupQueue, body);
      const reply = await this.#ask(body, time, entry, cleanup);
      if (!signal?.aborted && deadlineOf(reply) > now()) return reply;
      // A grant that is over already is no use, and is in the next one's way.
      await cleanup.cancelAll();
      signal?.throwIfAborted();
      if (timeLeft(time) <= 0) {
        const message = `no node could answer in time: each grant came too late for its ttl of ${reply.answer.ttl_ms} ms`;
        throw new UnavailableError(message, { code: "unavailable" });
      }
    }
  }

  /**
   * @param {Json} body
   * @param {Time} options
   * @param {AdmissionEntry} entry
   * @param {CleanupCancel} cleanup
   */
  async #ask(body, options, entry, cleanup) {
    const { signal } = options;
    entry.begin();
    const loop = new RetryLoop(this.#cluster, ACQUIRE, {
      ...options,
      body,
      queues: mayWait(options),
      entry,
    });
    try {
      const reply = await loop.reply;
      entry.noteAnswer(reply.answer);
      if (loop.mayHaveTakenEffect) await cleanup.cancelExcept(reply, signal);
      return reply;
    } catch (error) {
      if (error instanceof HeldError) entry.noteAnswer();
      else entry.noteFailure();
      if (loop.mayHaveTakenEffect || loop.hasPlace) await cleanup.cancelAll();
      throw signal?.aborted ? signal.reason : error;
    }
  }
}

/** @param {Time} time */
function mayWait({ wait, skipsWait }) {
  return wait > 0 && !skipsWait;
}

/** @param {Time} time */
function timeLeft({ started, wait, timeout }) {
  return started + wait + timeout - performance.now();
}

/**
 * The labels of a lock: which program has it, unless the caller's own say that.
 *
 * @param {object | undefined} labels
 */
function withProgram(labels) {
  const { pid, argv, argv0 } = process;
  const program = path.basename(argv[1] ?? argv0);
  /** @type {Record<string, unknown>} */
  const all = { host: os.hostname(), pid, program, ...labels };
  for (const name in all) all[name] = cutLabel(String(all[name]));
  return all;
}

/** @param {string} text */
function cutLabel(text) {
  // A UTF-16 code unit takes at most 3 bytes of UTF-8.
  if (3 * text.length <= LABEL_BYTES_MAX) return text;
  // This encodes only whole characters.
  const room = new Uint8Array(LABEL_BYTES_MAX);
  const { read } = new util.TextEncoder().encodeInto(text, room);
  return text.slice(0, read);
}

exports.AcquireCall = AcquireCall;
