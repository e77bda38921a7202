// Locks between programs on different machines, from a Lockstead cluster.

"use strict";

const { AcquireCall } = require("./acquire/call.js");
const { BREAK, GET, LIST, RELEASE, RENEW } = require("./protocol/responses.js");
const { util } = require("./platform/builtins.js");
const { noteGuard } = require("./registry/caller-holds.js");
const { Claim } = require("./registry/claim.js");
const { Cluster } = require("./retry/cluster.js");
const { parseEndpoints } = require("./transport/endpoints.js");
const {
  AlreadyDoneError,
  HeldError,
  LocksteadError,
  NotHolderError,
  RefusedError,
  UnavailableError,
} = require("./protocol/errors.js");
const { Waiters } = require("./admission/waiters.js");
const { CleanupQueue } = require("./cleanup/queue.js");
const { KeepCheck } = require("./guard/keep.js");
const { declareJob, readJob, warnIfMisscheduled } = require("./jobs/jobs.js");
const { Key } = require("./transport/credentials.js");
const { Lease } = require("./renewer/hold.js");
const { Lock } = require("./guard/lock.js");
const { Log } = require("./platform/log.js");
const {
  ACQUIRE_OPTIONS,
  checkDeclaration,
  checkFlag,
  checkInteger,
  checkPool,
  checkString,
  checkTerms,
  checkTimeLimit,
  checkTtl,
  checkWatchTerms,
  DECLARE_OPTIONS,
  knownOptions,
  LOCK_OPTIONS,
  WATCH_OPTIONS,
  WORK_OPTIONS,
} = require("./api/options.js");
const { releaseToken } = require("./registry/registry.js");
const { Renewer } = require("./renewer/renewer.js");
const { requireFinished, runHolding } = require("./registry/task.js");
const { Watcher } = require("./watch/watcher.js");

const CLIENT_OPTIONS = ["timeout", "key", "keyFile", "ca", "logger"];

class Client {
  #log;
  #cluster;
  #shared;
  #renewer;

  constructor(endpoints, options) {
    const log = new Log(options?.logger);
    const known = knownOptions(options, CLIENT_OPTIONS, log);
    const urls = parseEndpoints(endpoints, log);
    const timeout = checkTimeLimit("timeout", known.timeout) ?? 10_000;
    const key = new Key(known, urls[0].protocol === "https:", log);
    const { ca = process.env.LOCKSTEAD_CA } = known;
    this.#log = log;
    this.#cluster = new Cluster(urls, { timeout, key, ca, log });
    this.#shared = {
      cluster: this.#cluster,
      cleanupQueue: new CleanupQueue(this.#cluster),
      keepCheck: new KeepCheck(this.#cluster),
      waiters: new Waiters(),
    };
    this.#renewer = new Renewer(this.#cluster);
  }

  async withLock(name, options, work) {
    return this.#run((terms) => this.#lock(name, terms), options, work);
  }

  async withLockAnyOf(pool, options, work) {
    return this.#run((terms) => this.#lockAnyOf(pool, terms), options, work);
  }

  async #run(take, options, work) {
    if (typeof options === "function") {
      if (typeof work === "object" && work !== null) {
        this.#log.mistake("withLock ignores options that come after the work");
      }
      [options, work] = [{}, options];
    }
    if (typeof work !== "function") {
      throw new TypeError("work, the last argument, must be a function");
    }
    if (util.types.isGeneratorFunction(work)) {
      throw new TypeError("work can't be a generator: it would run too late");
    }
    const terms = this.#terms(options, WORK_OPTIONS);
    const { keep, due } = terms;
    const { lock, lease } = await take(terms);
    let result;
    try {
      await runHolding(lease, async () => {
        result = await work(lock, lock.signal);
        if (due || keep > 0) await requireFinished(result);
      });
    } catch (error) {
      await (due ? lock.fail() : lock.release()).catch(() => {});
      throw error;
    }
    if (due) await lock.done();
    else if (keep > 0) await keepAfterWork(lock, lease, keep);
    else await lock[Symbol.asyncDispose]();
    return result;
  }

  async lock(name, options) {
    const terms = this.#terms(options, LOCK_OPTIONS);
    const { lock, lease } = await this.#lock(name, terms);
    noteGuard(lease);
    return lock;
  }

  async lockAnyOf(pool, options) {
    const terms = this.#terms(options, LOCK_OPTIONS);
    const { lock, lease } = await this.#lockAnyOf(pool, terms);
    noteGuard(lease);
    return lock;
  }

  async acquire(name, options) {
    const terms = this.#terms(options, ACQUIRE_OPTIONS);
    const claim = this.#claim(name, terms);
    const { answer } = await new AcquireCall(this.#shared, claim, terms).run();
    return answer.token;
  }

  async acquireAs(name, owner, options) {
    const known = knownOptions(options, ACQUIRE_OPTIONS, this.#log);
    return this.acquire(name, { ...known, owner });
  }

  async renew(name, token, options) {
    const { ttl } = knownOptions(options, ["ttl"], this.#log);
    const body = { ...proof(name, token), ttl_ms: checkTtl(ttl) };
    const how = { persists: true, mustBeValid: true };
    await this.#cluster.call(RENEW, { body, ...how });
  }

  async release(name, token) {
    const body = proof(name, token);
    const send = () => this.#cluster.callInTurn(RELEASE, { body, done: {} });
    await releaseToken(this.#cluster, body, send);
  }

  async get(name) {
    if (name == null) throw new TypeError(`name must be a string, not ${name}`);
    const query = new URLSearchParams({ name });
    try {
      const { answer } = await this.#cluster.call(GET, { query });
      return answer;
    } catch (error) {
      if (error.code !== "not_held") throw error;
    }
  }

  async getJob(name) {
    return readJob(this.#cluster, checkString("name", name));
  }

  async declareJob(name, schedule, options) {
    const known = knownOptions(options, DECLARE_OPTIONS, this.#log);
    const terms = checkDeclaration(schedule, known);
    return declareJob(this.#cluster, checkString("name", name), terms);
  }

  async *list(prefix) {
    prefix ??= "";
    let after = "";
    do {
      const query = new URLSearchParams({ prefix, after, limit: 1_000 });
      const { answer } = await this.#cluster.call(LIST, { query });
      yield* answer.locks;
      after = answer.next;
    } while (after);
  }

  watch(name, options) {
    const target = { name: checkString("name", name) };
    if (target.name) return this.#watch(target, options);
    throw new TypeError("name is empty: to watch all locks, use watchPrefix");
  }

  watchPrefix(prefix, options) {
    return this.#watch({ prefix: checkString("prefix", prefix) }, options);
  }

  async breakLock(name, fence, reason, options) {
    const { holderIsDead } = knownOptions(options, ["holderIsDead"], this.#log);
    const body = {
      name: checkString("name", name),
      fence: checkInteger("fence", fence),
      reason: checkString("reason", reason),
      holder_is_dead: checkFlag("holderIsDead", holderIsDead) ?? false,
    };
    const done = { name: body.name, fence: body.fence, free_in_ms: 0 };
    const { answer } = await this.#cluster.call(BREAK, { body, done });
    return answer;
  }

  #terms(options, known) {
    return checkTerms(knownOptions(options, known, this.#log));
  }

  async #lock(name, terms) {
    const claim = this.#claim(name, terms);
    const guard = (granted) =>
      new Lease(granted, claim.narrowedTo(granted.answer.name), this.#renewer);
    const call = new AcquireCall(this.#shared, claim, terms, guard);
    try {
      const { answer, lease } = await call.run();
      return { lock: new Lock(this.#shared, lease, answer, terms), lease };
    } catch (error) {
      if (terms.due && error instanceof AlreadyDoneError) {
        warnIfMisscheduled(this.#log, terms.due, error);
      }
      throw error;
    }
  }

  #lockAnyOf(pool, terms) {
    const pooled = checkPool(pool, terms);
    return this.#lock(pooled.anyOf[0], pooled);
  }

  #watch(target, options) {
    const known = knownOptions(options, WATCH_OPTIONS, this.#log);
    return new Watcher(this.#cluster, target, checkWatchTerms(known)).events();
  }

  #claim(name, terms) {
    return new Claim(this.#cluster, checkString("name", name), terms);
  }
}

async function keepAfterWork(lock, lease, keep) {
  try {
    await lock.keep(keep);
  } catch (error) {
    // If the work has outlasted the time to keep, this was a plain release.
    if (lease.isKeepTried || !(error instanceof UnavailableError)) throw error;
  }
}

function proof(name, token) {
  return {
    name: checkString("name", name),
    token: checkString("token", token),
  };
}

// Node.js finds the names for `import` by reading this list, so it must stay
// a plain list of names.
module.exports = {
  AlreadyDoneError,
  Client,
  HeldError,
  LocksteadError,
  NotHolderError,
  RefusedError,
  UnavailableError,
};
