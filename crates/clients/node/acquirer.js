// Acquires, and the clean-up after one that may have left a lock behind.

"use strict";

const { Ticket } = require("./admission.js");
const {
  ACQUIRE,
  deadlineOf,
  LIVEZ,
  namesOf,
  RELEASE,
} = require("./answers.js");
const {
  clearTimeout,
  crypto,
  nextTurn,
  os,
  path,
  performance,
  setTimeout,
  util,
} = require("./builtins.js");
const { Call } = require("./call.js");
const { now, TIMER_MAX } = require("./clock.js");
const {
  AlreadyDoneError,
  HeldError,
  UnavailableError,
} = require("./errors.js");
const { warnIfMisscheduled } = require("./jobs.js");
const { KeepCheck, TTL_MIN } = require("./keep.js");
const { Flight, isNested, releasesOf } = require("./registry.js");
const { claimsOfTask } = require("./task.js");

/**
 * @typedef {import("./answers.js").Json} Json
 * @typedef {import("./answers.js").Reply} Reply
 * @typedef {import("./claim.js").Claim} Claim
 * @typedef {import("./lease.js").Lease} Lease
 * @typedef {import("./options.js").Terms} Terms
 * @typedef {{ started: number, wait: number, signal?: AbortSignal }} Time
 */

const LABEL_BYTES_MAX = 256;
// A failed acquire waits this long for its clean-up: the program may exit next.
const CLEAN_UP_WAIT = 500;

class Acquirer {
  #cluster;
  #keepCheck;
  /**
   * The clean-ups that are running, by the name of the lock.
   *
   * @type {Map<string, Promise<unknown>>}
   */
  #cleanUps = new Map();

  /** @param {import("./cluster.js").Cluster} cluster */
  constructor(cluster) {
    this.#cluster = cluster;
    this.#keepCheck = new KeepCheck(cluster);
  }

  /**
   * Resolves to a grant that is still valid, and to its lease if it is a guard's.
   *
   * @param {Claim} claim
   * @param {Terms} terms
   * @param {(granted: Reply) => Lease} [guard]
   * @returns {Promise<{ answer: Json, lease?: Lease }>}
   */
  async acquire(claim, terms, guard) {
    const { wait, signal } = terms;
    const time = { started: performance.now(), wait, signal };
    const ticket = new Ticket(this.#cluster.admission);
    try {
      if (!ticket.hasPlace)
        await ticket.queue(wait + this.#cluster.timeout, signal);
      return await this.#acquireAdmitted(claim, terms, time, ticket, guard);
    } finally {
      ticket.close();
    }
  }

  /**
   * @param {Claim} claim
   * @param {Terms} terms
   * @param {Time} time
   * @param {Ticket} ticket
   * @param {(granted: Reply) => Lease} [guard]
   */
  async #acquireAdmitted(claim, terms, time, ticket, guard) {
    const own = time.wait > 0 ? claimsOfTask() : [];
    // A new client must find out whether those locks are in its own cluster.
    if (!this.#cluster.id && (isNested(claim) || claim.blockedBy(own))) {
      await this.#cluster.call(LIVEZ, time);
    }
    this.#warnIfBlocked(claim, own);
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
      const flight = claim.key ? new Flight(claim, purpose) : undefined;
      try {
        const granted = await this.#obtain(claim, terms, time, ticket);
        const { answer } = granted;
        const freeing = flight?.releases.find(
          (one) => one.token === answer.token,
        );
        if (!freeing) return { answer, lease: guard?.(granted) };
        await this.#awaitRelease(freeing.ended, time);
      } finally {
        flight?.end();
      }
    }
  }

  /**
   * @param {Claim} claim
   * @param {Claim[]} own what the caller holds
   */
  #warnIfBlocked(claim, own) {
    const name = claim.blockedBy(own);
    if (name === undefined) return;
    const held = `${JSON.stringify(name)} is already held by this task, which now waits for itself`;
    this.#cluster.log.alert(
      claim.isPool
        ? `every lock of the pool with ${held}`
        : `the lock ${held}; give both calls the same owner and terms to nest them`,
    );
  }

  /**
   * @param {Promise<unknown>} ended
   * @param {Time} time
   */
  async #awaitRelease(ended, { started, wait, signal }) {
    const left = started + wait + this.#cluster.timeout - performance.now();
    const hasEnded = await endsWithin(ended, Math.min(left, TIMER_MAX), signal);
    signal?.throwIfAborted();
    if (hasEnded) return;
    const message =
      "no node could answer: this owner's last release of the lock is still unanswered";
    throw new UnavailableError(message, { code: "unavailable" });
  }

  /**
   * @param {Claim} claim
   * @param {Terms} terms
   * @param {Time} time
   * @param {Ticket} ticket
   * @returns {Promise<Reply>}
   */
  async #obtain(claim, terms, time, ticket) {
    const { started, wait, signal } = time;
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
      delay_ms: terms.delay,
      unless_done: terms.unlessDone,
      schedule: due?.schedule,
      zone: due?.zone,
      zone_rule: due?.zoneRule,
      at: due?.at,
      // Labels would replace those of the outer guard.
      metadata: isNested(claim) ? undefined : withProgram(terms.labels),
    };
    const cleansUp = mayCleanUp(request);
    await this.#keepCheck.check(name, terms.keep, time);
    for (;;) {
      await this.#awaitCleanUp(names, signal);
      const body = {
        ...request,
        request_id: crypto.randomBytes(16).toString("hex"),
      };
      const reply = await this.#ask(body, time, ticket).catch((error) => {
        if (due && error instanceof AlreadyDoneError)
          warnIfMisscheduled(this.#cluster.log, due, error);
        throw error;
      });
      if (signal?.aborted) {
        if (cleansUp) this.#cleanUp(names, this.#release(reply.answer));
        await this.#awaitCleanUp(names);
        throw signal.reason;
      }
      if (deadlineOf(reply) > now()) return reply;
      // A grant that is over already is no use, and is in the next one's way.
      if (cleansUp) this.#cleanUp(names, this.#release(reply.answer));
      if (performance.now() - started >= wait + this.#cluster.timeout) {
        const message = `no node could answer in time: each grant came too late for its ttl of ${reply.answer.ttl_ms} ms`;
        throw new UnavailableError(message, { code: "unavailable" });
      }
    }
  }

  /**
   * @param {Json} body
   * @param {Time} options
   * @param {Ticket} ticket
   */
  async #ask(body, options, ticket) {
    /** @type {Json[]} */
    const strays = [];
    ticket.begin();
    const call = new Call(this.#cluster, ACQUIRE, {
      ...options,
      body,
      queues: options.wait > 0,
      ticket,
      onStray: (answer) => strays.push(answer),
    });
    const needsCleanUp = () => call.mayHaveTakenEffect && mayCleanUp(body);
    try {
      const reply = await call.reply;
      ticket.noteAnswer(reply.answer);
      if (needsCleanUp())
        this.#releaseStrays(namesOf(body), strays, reply.answer);
      return reply;
    } catch (error) {
      if (error instanceof HeldError) ticket.noteAnswer();
      else ticket.noteFailure();
      const { signal } = options;
      if (needsCleanUp()) await this.#afterFailure(body, error);
      throw signal?.aborted ? signal.reason : error;
    }
  }

  /**
   * @param {string[]} names
   * @param {Json[]} strays has the answers to other tries after the next turn
   * @param {Json} grant
   */
  async #releaseStrays(names, strays, grant) {
    await nextTurn();
    for (const stray of strays) {
      if (stray.fence === grant.fence) continue;
      this.#cleanUp(names, this.#release(stray));
    }
  }

  /**
   * @param {Json} body
   * @param {unknown} error
   */
  async #afterFailure(body, error) {
    const background = error instanceof UnavailableError;
    const names = namesOf(body);
    this.#cleanUp(names, this.#giveBack(body, { background }));
    if (!background) await this.#awaitCleanUp(names);
  }

  /**
   * Finds the grant that a request may have got, and releases it.
   *
   * @param {Json} request
   * @param {{ background?: boolean }} options
   */
  async #giveBack(request, options) {
    // By then the tries are closed, so that none of them still waits.
    await nextTurn();
    // The same request_id gets the same grant again. If there was none, this
    // takes the lock, so it asks for as little as it can.
    const body = { ...request, ttl_ms: TTL_MIN, delay_ms: undefined };
    const { answer } = await this.#cluster.callInTurn(ACQUIRE, {
      ...options,
      body,
    });
    await this.#release(answer, options);
  }

  /**
   * @param {Json} grant
   * @param {{ background?: boolean }} [options]
   */
  async #release({ name, token, renewed }, options) {
    // A lock that was only renewed is in use already.
    if (renewed) return;
    await this.#cluster.callInTurn(RELEASE, {
      ...options,
      body: { name, token },
    });
  }

  /**
   * @param {string[]} names
   * @param {Promise<void>} work if it fails, the TTL ends the lock
   */
  #cleanUp(names, work) {
    for (const name of names) {
      const all = Promise.allSettled([this.#cleanUps.get(name), work]).then(
        () => {
          if (this.#cleanUps.get(name) === all) this.#cleanUps.delete(name);
        },
      );
      this.#cleanUps.set(name, all);
    }
  }

  /**
   * @param {string[]} names
   * @param {AbortSignal} [signal]
   */
  #awaitCleanUp(names, signal) {
    const cleanUps = names.flatMap((name) => this.#cleanUps.get(name) ?? []);
    if (cleanUps.length === 0) return undefined;
    return endsWithin(Promise.all(cleanUps), CLEAN_UP_WAIT, signal);
  }
}

/**
 * Waits for `work`, and says whether it has ended before the limit or an abort.
 *
 * @param {Promise<unknown>} work never rejects
 * @param {number} limit
 * @param {AbortSignal} [signal]
 * @returns {Promise<boolean>}
 */
function endsWithin(work, limit, signal) {
  return new Promise((resolve) => {
    if (signal?.aborted) return resolve(false);
    const stop = () => end(false);
    /** @param {boolean} hasEnded */
    const end = (hasEnded) => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", stop);
      resolve(hasEnded);
    };
    // The timer also keeps the program running for work in the background.
    const timer = setTimeout(stop, Math.max(0, limit));
    signal?.addEventListener("abort", stop);
    work.then(() => end(true));
  });
}

/**
 * A grant with an owner is never released unasked: another program with that
 * owner may have got it too, and count on it.
 *
 * @param {Json} request
 */
function mayCleanUp({ owner }) {
  return owner === undefined;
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

exports.Acquirer = Acquirer;
