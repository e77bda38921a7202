// The retry loop of every request, including renewals and cancels: it tries
// addresses until one answer decides. All times are in milliseconds.
//
// The loop hedges: a slow try stays open while the next one starts, because it may
// still be the first to be answered. These hold at all times:
//
// 1. An address has at most one open try that is not slow yet.
// 2. There are at most two more open tries than addresses.
// 3. A request that waits for a lock is the only open try.
// 4. Until the call ends, a try is open or a pause is running.

"use strict";

const {
  ACQUIRE,
  deadlineOf,
  judge,
  LIVEZ,
  RELEASE,
} = require("../protocol/responses.js");
const {
  clearTimeout,
  performance,
  setTimeout,
} = require("../platform/builtins.js");
const { now } = require("../platform/clock.js");
const {
  SPARED_BY_ACQUIRES,
  SPARED_BY_WAITERS,
} = require("../platform/descriptors.js");
const { refusal, UnavailableError } = require("../protocol/errors.js");
const { Exchange } = require("../transport/exchange.js");
const { harmless } = require("../platform/log.js");
const { addAbortAction, removeAbortAction } = require("../platform/signals.js");
const { Hedging } = require("./hedging.js");
const { HEDGE_DELAY, PAUSE_MIN, STALE } = require("./options.js");
const { Request } = require("./request.js");
const { TryTimers } = require("./timers.js");

/**
 * @typedef {import("../transport/address.js").Address} Address
 * @typedef {import("../protocol/responses.js").Json} Json
 * @typedef {import("../protocol/responses.js").Reply} Reply
 * @typedef {import("../protocol/responses.js").Verdict} Verdict
 * @typedef {import("./options.js").RetryOptions} RetryOptions
 * @typedef {import("./options.js").Try} Try
 */

// The longest wait of one try. Only its answer shows that its connection lives.
const POLL_MAX = 5_000;
// The same for a try that borrows a connection.
const BRIEF_POLL = 5;
const HELD_CODES = ["held", "done", "already_done"];

class RetryLoop {
  /** @type {Promise<Reply>} */
  reply;
  /** Whether a try that has not decided the call may have taken effect. */
  mayHaveTakenEffect = false;
  /** Whether the leader keeps a place in the queue for the next poll. */
  hasPlace = false;

  #cluster;
  #path;
  #options;
  #created = performance.now();
  #request;
  #hedging;
  #timers = new TryTimers({
    onSlow: (attempt, trouble) => this.#takeSlow(attempt, trouble),
    onStale: () => this.#takeStale(),
    onDead: (attempt, trouble) => this.#takeDead(attempt, trouble),
  });
  /** @type {Set<Try>} */
  #open = new Set();
  /** @type {Set<Address>} */
  #askedThisRound = new Set();
  #rounds = 0;
  /** @type {Map<Address, Verdict>} */
  #troubles = new Map();
  /**
   * No try waits until one has found the lock held. The acquire of a free lock
   * then keeps its place until the answer.
   */
  #triesFirst;
  /** @type {NodeJS.Timeout | undefined} */
  #pause;
  /** Since when its tries get no file descriptor. */
  #starvedAt = Infinity;
  #hasEnded = false;
  /** A release or break has heard `not_holder`, and waits for its other tries. */
  #isGone = false;
  /** @type {(reply: Reply) => void} */
  #resolve = () => {};
  /** @type {(error: unknown) => void} */
  #reject = () => {};
  #onAbort = () => {
    this.#passOverSilentAddresses();
    this.cancel(this.#options.signal?.reason);
  };
  #onHint = () => this.#advance("after a pause");

  /**
   * @param {import("./cluster.js").Cluster} cluster
   * @param {string} path
   * @param {RetryOptions} options
   */
  constructor(cluster, path, options) {
    this.#cluster = cluster;
    this.#path = path;
    this.#options = options;
    this.#request = new Request(cluster, path, options.body);
    this.#hedging = new Hedging(cluster.nodes, this.#open, options);
    this.#triesFirst = options.entry?.isBusy ?? false;
    this.reply = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
      options.signal?.throwIfAborted();
      const best = options.address ?? cluster.nodes.inOrder()[0];
      this.#start(best);
      // All endpoints have just failed others, such as this renewal's batch.
      if (options.persists && best.hasJustFailed)
        cluster.wantHint(this.#onHint);
      addAbortAction(options.signal, this.#onAbort);
    });
  }

  /** @param {unknown} reason what `reply` rejects with */
  cancel(reason) {
    this.#end();
    this.#reject(reason);
  }

  /**
   * If the only try has long been waiting for its new connection, starts a
   * second one on an idle connection. Says whether it has.
   */
  useIdleConnection() {
    const [only, other] = this.#open;
    if (!only || other || only.exchange.mayHaveArrived) return false;
    const { hedgeDelay = HEDGE_DELAY } = this.#options;
    if (performance.now() - only.started < hedgeDelay) return false;
    if (!only.address.hasIdle) return false;
    only.age = "slow";
    this.#start(only.address);
    return true;
  }

  /**
   * Lets the next call start elsewhere, because callers may always leave before
   * a try counts as slow. The silence of a wait says nothing. If its node hangs,
   * the cancel that follows finds that out.
   */
  #passOverSilentAddresses() {
    for (const { address, exchange, wait, started } of this.#open) {
      const isWaiting = wait > 0 && exchange.mayHaveArrived;
      if (!isWaiting && address.answeredAt < started) {
        this.#cluster.nodes.passOver(address);
      }
    }
  }

  get #elapsed() {
    return performance.now() - (this.#options.started ?? this.#created);
  }

  get #waitLeft() {
    const { queues, wait = 0 } = this.#options;
    return queues ? Math.max(0, Math.ceil(wait - this.#elapsed)) : 0;
  }

  /** For how long new tries may start. */
  get #timeLeft() {
    const { wait = 0, timeout = this.#cluster.timeout } = this.#options;
    // There is nothing to wait for if only strangers have ever answered.
    const isHopeless = !this.#cluster.id && this.#allEndpoints("isStranger");
    return (isHopeless ? 0 : wait) + timeout - this.#elapsed;
  }

  /** @param {"trouble" | "isStranger" | "isMisconfigured" | "isClockAhead"} finding */
  #allEndpoints(finding) {
    const { given } = this.#cluster.nodes;
    return given.every((address) => this.#troubles.get(address)?.[finding]);
  }

  /**
   * Starts the next try, if one is due.
   *
   * @param {"at once" | "after a pause"} nextRound
   */
  #advance(nextRound) {
    const open = [...this.#open];
    if (this.#hasEnded || open.some((one) => one.wait > 0)) return;
    if (this.#isGone) return this.#countAsDone();
    if (this.#timeLeft <= 0) {
      if (open.every((one) => one.age === "stale")) this.#giveUp();
      return;
    }
    const free = this.#hedging.freeAddresses();
    let address = free.find((one) => !this.#askedThisRound.has(one));
    if (!address) {
      if (nextRound === "after a pause") return this.#pauseRound();
      this.#askedThisRound.clear();
      [address] = free;
      if (!address && this.#hedging.restLeft < Infinity)
        return this.#pauseRound();
      if (!address) return;
    }
    const earlier = open.filter((one) => one.address === address);
    if (earlier.length > 0) {
      // Whatever has silenced that connection may have hit the idle ones too,
      // unless one of them has been answered since.
      if (address.answeredAt < earlier[0].started) address.closeIdle();
      if (this.#hedging.isFull) this.#close(earlier[0]);
    }
    this.#start(address);
    // A second try at a silent address must not hold up the other addresses.
    const isUnused = (/** @type {Address} */ other) =>
      open.every((one) => one.address !== other);
    if (earlier.length > 0 && free.some(isUnused)) {
      this.#advance("after a pause");
    }
  }

  #pauseRound() {
    if (this.#pause) return;
    const { hedgeDelay = HEDGE_DELAY, background } = this.#options;
    const longest = Math.min(PAUSE_MIN * 2 ** this.#rounds++, hedgeDelay);
    const goOn = () => {
      this.#pause = undefined;
      this.#advance("at once");
    };
    const rest = this.#hedging.restLeft;
    // The end of a wait gets its try, even if the timeout is short.
    const untilEnd = this.#waitLeft || Infinity;
    const pause = Math.min(longest * (1 - Math.random() / 2), rest, untilEnd);
    this.#pause = setTimeout(goOn, Math.max(1, pause));
    if (background) this.#pause.unref();
  }

  /**
   * @param {Address} address
   * @param {boolean} isGreeting what is asked of one cluster must not be asked
   *   of another one as well, so a client that has no id yet greets a node first
   */
  #start(address, isGreeting = !this.#cluster.id) {
    const { query, background, isCleanup, holds, hedgeDelay } = this.#options;
    const { isEager } = this.#hedging;
    const waitLeft = isGreeting ? 0 : this.#waitLeft;
    const isBorrowing = waitLeft > 0 && this.#mayBorrow();
    const longest = isBorrowing ? BRIEF_POLL : POLL_MAX;
    const wait = this.#triesFirst ? 0 : Math.min(waitLeft, longest);
    const waitsOn = waitLeft > wait;
    if (wait > 0) {
      for (const other of this.#open) this.#close(other);
      this.#options.entry?.beginWait();
    }
    const path = isGreeting ? LIVEZ : this.#path + (query ? `?${query}` : "");
    const body = isGreeting ? undefined : this.#body(wait, waitsOn);
    const headers = this.#cluster.headers(this.#request.key);
    if (wait > 0 && holds) headers["lockstead-holds"] = holds;
    const sparedIfBusy =
      wait > 0 && !isBorrowing ? SPARED_BY_WAITERS : SPARED_BY_ACQUIRES;
    // The time to connect must not cost a waiter its place.
    const content = body && (() => this.#withQueuedTime(body));
    this.#cluster.nodes.refreshNames();
    /** @type {Try} */
    const attempt = {
      address,
      exchange: new Exchange(address, path, {
        headers,
        content,
        background,
        spares: this.#options.entry?.isBusy ? sparedIfBusy : 0,
      }),
      isGreeting,
      key: this.#request.key,
      body,
      started: performance.now(),
      wait,
      waitsOn,
      isBorrowing,
      age: "young",
      timers: [],
    };
    this.#open.add(attempt);
    this.#askedThisRound.add(address);
    this.#cluster.nodes.asking(address);
    if (wait > 0) this.#timers.watchWait(attempt, this.#timeLeft);
    else this.#timers.watchAge(attempt, { hedgeDelay, isEager });
    if (isCleanup) this.#timers.watchConnecting(attempt);
    attempt.exchange.outcome
      .then((outcome) => this.#take(attempt, outcome))
      .catch((error) => this.cancel(error));
  }

  /**
   * Whether a waiter that gets no file descriptor may ask briefly on an ordinary
   * connection. Its lock could otherwise lie free for ever. One waiter does so at
   * a time, or one per second while no answer comes.
   */
  #mayBorrow() {
    const since = Math.max(this.#starvedAt, this.#cluster.borrowedAt);
    if (performance.now() < since + HEDGE_DELAY) return false;
    this.#cluster.borrowedAt = performance.now();
    return true;
  }

  /**
   * @param {number} wait
   * @param {boolean} waitsOn
   */
  #body(wait, waitsOn) {
    const { body } = this.#request;
    if (!this.#options.queues) return body;
    return { ...body, wait_ms: wait, continued: waitsOn || undefined };
  }

  /** @param {Json} body */
  #withQueuedTime(body) {
    if (!this.#options.queues) return body;
    return { ...body, queued_ms: Math.floor(this.#elapsed) };
  }

  /**
   * @param {Try} attempt
   * @param {string} trouble
   */
  #takeSlow(attempt, trouble) {
    this.#note(attempt.address, { trouble }, attempt.started);
    this.#options.onSlow?.(attempt);
    this.#advance("at once");
  }

  #takeStale() {
    // A connecting socket keeps the program running, even after unref().
    const connects = [...this.#open].every((one) => !one.exchange.isConnected);
    if (this.#options.background && connects) this.#giveUp();
    else this.#advance("at once");
  }

  /**
   * @param {Try} attempt
   * @param {string} trouble
   */
  #takeDead(attempt, trouble) {
    this.#close(attempt);
    this.#note(attempt.address, { trouble });
    this.#advance("after a pause");
  }

  /**
   * @param {Try} attempt
   * @param {Awaited<Exchange["outcome"]>} outcome
   */
  #take(attempt, outcome) {
    const { address, exchange, isGreeting } = attempt;
    if (!this.#forget(attempt)) return;
    const found = isGreeting
      ? judge(outcome, LIVEZ)
      : judge(outcome, this.#path, this.#request.pool ?? this.#request.name);
    if (attempt.isBorrowing) this.#cluster.borrowedAt = -Infinity;
    if ("code" in outcome && outcome.code === "EMFILE") {
      // The lack of file descriptors says nothing about the address.
      this.#starvedAt = Math.min(this.#starvedAt, performance.now());
      this.#options.onFailure?.(found);
      this.#note(address, found, -Infinity);
      // Hundreds of waiters may fail like this, and must not keep the loop busy.
      if (attempt.wait > 0) this.#rounds = Infinity;
      return this.#pauseRound();
    }
    this.#starvedAt = Infinity;
    const verdict = this.#cluster.learn(address, found);
    const { answer, error, cluster } = verdict;
    if (exchange.hasHead && attempt.wait === 0) {
      address.roundTrip = performance.now() - attempt.started;
    }
    if (!answer && !error) return this.#takeTrouble(attempt, verdict);
    if (cluster) this.#cluster.nodes.answered(address);
    if (error?.code === "wrong_cluster") {
      this.#cluster.nodes.failed(address);
    }
    const warnings = (answer ?? error)?.warnings;
    if (attempt.body?.schedule && Array.isArray(warnings)) {
      this.#cluster.log.passOn(attempt.body.name, warnings);
    }
    if (error) this.#takeRefusal(attempt, error);
    else if (isGreeting) this.#takeGreeting(address);
    else if (answer) this.#takeAnswer(address, { answer, sent: exchange.sent });
  }

  /** @param {Address} address */
  #takeGreeting(address) {
    for (const other of this.#open) {
      if (other.isGreeting && this.#cluster.id) this.#close(other);
    }
    this.#timers.reset(address);
    this.#start(address, false);
  }

  /**
   * @param {Address} address
   * @param {Reply} reply
   */
  #takeAnswer(address, reply) {
    if (this.#options.mustBeValid && deadlineOf(reply) <= now()) {
      this.#note(address, { trouble: "the answer came too late" });
      return this.#advance("after a pause");
    }
    this.hasPlace = false;
    this.#end();
    this.#resolve(reply);
  }

  /**
   * @param {Try} attempt
   * @param {NonNullable<Verdict["error"]>} error
   */
  #takeRefusal(attempt, error) {
    const { address, body } = attempt;
    if (HELD_CODES.includes(error.code)) {
      this.hasPlace = error.code === "held" && body?.continued === true;
    }
    if (error.code === "held" && attempt.waitsOn) {
      this.#options.entry?.noteAnswer();
      this.#triesFirst = false;
      this.#rounds = 0;
      this.#troubles.clear();
      this.#askedThisRound.clear();
      return this.#start(this.#cluster.nodes.inOrder()[0]);
    }
    if (error.code === "clock_ahead") {
      // The clock that is wrong may be this node's.
      this.#note(address, {
        trouble: harmless(error.message),
        isClockAhead: true,
      });
      if (!this.#allEndpoints("isClockAhead"))
        return this.#advance("after a pause");
    }
    if (this.#request.mend(attempt, error)) return this.#start(address);
    if (error.code === "not_holder" && this.#options.done) {
      return this.#takeNotHolder(attempt, error);
    }
    if (error.code === "other_use" && this.#path === RELEASE) {
      return this.#takeOtherUse(attempt, error);
    }
    this.cancel(refusal(error, this.#request.name, this.#request.pool));
  }

  /**
   * Repeats a release with the hold's use number. A cleanup task must not, because
   * the use with that number may have begun after its caller returned.
   *
   * @param {Try} attempt
   * @param {NonNullable<Verdict["error"]>} error
   */
  #takeOtherUse({ address, body }, error) {
    const { use_number, message } = error;
    const mayRepeat =
      typeof use_number === "number" && !this.#options.isCleanup;
    if (!mayRepeat) return this.cancel(refusal(error));
    this.#request.body = { ...body, use_number };
    if (this.#timeLeft > 0) return this.#start(address);
    this.#troubles.set(address, { trouble: harmless(message) });
    this.#advance("at once");
  }

  /**
   * The lock is gone, which is a success if another try may be the reason.
   *
   * @param {Try} attempt
   * @param {NonNullable<Verdict["error"]>} error
   */
  #takeNotHolder({ started }, error) {
    const others = [...this.#open];
    // Later tries are about to be answered too, and then there is no doubt.
    const areLater = others.every((other) => other.started > started);
    this.#isGone = true;
    if (others.length > 0 && areLater && !this.mayHaveTakenEffect) return;
    this.#end();
    if (this.mayHaveTakenEffect) this.#countAsDone();
    else this.#reject(refusal(error, this.#request.name));
  }

  #countAsDone() {
    this.#end();
    this.#resolve({ answer: this.#options.done ?? {}, sent: now() });
  }

  /**
   * @param {Try} attempt
   * @param {Verdict} verdict
   */
  #takeTrouble(attempt, verdict) {
    const { address, exchange, isGreeting, age, started, wait } = attempt;
    if (!isGreeting && exchange.mayHaveArrived && !verdict.isUnchanged) {
      this.mayHaveTakenEffect = true;
    }
    if (exchange.wasIdle && age === "young") {
      address.closeIdle();
      return this.#start(address);
    }
    // Only a blocked event loop keeps a try young for so long. A node closes a
    // new connection on which no request comes, so that is not its failure.
    const wasBlocked =
      age === "young" && performance.now() - started > wait + STALE;
    if (wasBlocked && exchange.mayHaveBeenLate) return this.#start(address);
    // After a good handshake, the scheme and the certificate are right.
    if (address.isSecure && exchange.mayHaveArrived) {
      verdict.isMisconfigured = false;
    }
    // Only acquires rest: a holder can't afford the pause.
    if (verdict.retryAfter && this.#path === ACQUIRE && !isGreeting) {
      this.#hedging.rest(address, verdict.retryAfter);
    }
    this.#options.onFailure?.(verdict);
    this.#note(address, verdict);
    if (this.#allEndpoints("isMisconfigured") && !this.#options.persists) {
      return this.#giveUp();
    }
    this.#advance("after a pause");
  }

  /**
   * @param {Address} address one that has failed, or is slow
   * @param {Verdict} verdict
   * @param {number} since a later answer to another call shows that it works
   */
  #note(address, verdict, since = Infinity) {
    const trouble = `${address.name}: ${verdict.trouble}`;
    this.#cluster.log.debug(`${this.#path} is not decided yet: ${trouble}`);
    if (address.answeredAt < since) this.#cluster.nodes.failed(address);
    if (address.isHint) return;
    this.#troubles.set(address, verdict);
    this.#cluster.admission.stalls.noteTrouble();
    this.#options.entry?.noteTrouble(this.#allTroubles());
    if (!this.#allEndpoints("trouble")) return;
    this.#cluster.wantHint(this.#onHint);
    this.#options.onTrouble?.(this.#allTroubles());
  }

  #allTroubles() {
    const each = Array.from(
      this.#troubles,
      ([address, { trouble }]) => `${address.name}: ${trouble}`,
    );
    return each.join("; ") || "the time is over";
  }

  #giveUp() {
    const message = `no node could answer: ${this.#allTroubles()}`;
    this.cancel(new UnavailableError(message, { code: "unavailable" }));
  }

  #end() {
    this.#hasEnded = true;
    clearTimeout(this.#pause);
    removeAbortAction(this.#options.signal, this.#onAbort);
    this.#cluster.forgetHint(this.#onHint);
    for (const attempt of this.#open) this.#close(attempt);
  }

  /** @param {Try} attempt */
  #close(attempt) {
    const { exchange, isGreeting } = attempt;
    this.#forget(attempt);
    this.mayHaveTakenEffect ||= exchange.mayHaveArrived && !isGreeting;
    exchange.close();
  }

  /**
   * Says whether the try was still open.
   *
   * @param {Try} attempt
   */
  #forget(attempt) {
    for (const cancel of attempt.timers) cancel();
    return this.#open.delete(attempt);
  }
}

exports.RetryLoop = RetryLoop;
