// The tokens that this process holds, and the requests in flight that may get
// or free one. All clients share it, because a node gives one token to all
// acquires with the same owner and terms. These hold at all times:
//
// 1. Only a release by the bare token is sent while a guard of that token holds,
//    or while an acquire for a guard may have been answered with it.
// 2. All leases of a token have ended before its release is sent.
// 3. No guard's release is begun after its deadline: another program with that
//    owner may have the token by then.
// 4. Nothing here refers to a Lock, or outlasts its leases and requests.

"use strict";

const { now } = require("../platform/clock.js");

/**
 * @typedef {import("./claim.js").Claim} Claim
 * @typedef {import("../retry/cluster.js").Cluster} Cluster
 * @typedef {import("../renewer/hold.js").Lease} Lease
 * @typedef {() => Promise<unknown>} Send sends a release
 *
 * @typedef {object} Release one that is in flight
 * @property {string} token
 * @property {Claim | undefined} claim unknown if the token had no guard
 * @property {Promise<unknown>} ended never rejects
 */

/**
 * Sets by key. An empty one takes no memory.
 *
 * @template Item
 */
class Index {
  /** @type {Map<string, Set<Item>>} */
  #sets = new Map();

  /** @param {string} key */
  get(key) {
    return [...(this.#sets.get(key) ?? [])];
  }

  /**
   * @param {string} key
   * @param {Item} item
   */
  add(key, item) {
    this.#sets.set(key, (this.#sets.get(key) ?? new Set()).add(item));
  }

  /**
   * @param {string} key
   * @param {Item} item
   */
  delete(key, item) {
    const set = this.#sets.get(key);
    if (set?.delete(item) && set.size === 0) this.#sets.delete(key);
  }
}

/** @type {Map<string, HeldToken>} */
const heldByToken = new Map();
/** @type {Index<HeldToken>} */
const heldByKey = new Index();
/** @type {Index<AcquireInFlight>} */
const flightsByName = new Index();
/** @type {Index<Release>} */
const releasesByName = new Index();

/** One token, and the leases of its guards. */
class HeldToken {
  /** @type {Set<Lease>} */
  #leases = new Set();
  #keptUntil = -Infinity;
  /** @type {{ send: Send, deadline: number } | undefined} */
  #putOff;
  #isFreed = false;

  /**
   * @param {string} token
   * @param {Claim} claim
   */
  constructor(token, claim) {
    this.token = token;
    this.claim = claim;
  }

  /**
   * Counts a new guard. Its end now decides about the release.
   *
   * @param {Lease} lease
   * @param {Claim} claim
   */
  static join(lease, claim) {
    const { token } = lease.proof;
    const heldToken = heldByToken.get(token) ?? new HeldToken(token, claim);
    heldToken.#leases.add(lease);
    heldToken.#putOff = undefined;
    heldToken.#file();
    return heldToken;
  }

  /**
   * Drops a release that was put off, because a caller without a guard gets the
   * token.
   *
   * @param {string} token
   */
  static joinBare(token) {
    const heldToken = heldByToken.get(token);
    if (heldToken) heldToken.#putOff = undefined;
  }

  get isHeld() {
    return [...this.#leases].some((one) => !one.isDropped && one.validFor > 0);
  }

  /** @param {Lease} lease one that has ended */
  leave(lease) {
    this.#leases.delete(lease);
    this.#file();
  }

  /**
   * Keeps the guards that end before `time` from releasing the lock.
   *
   * @param {number} time
   */
  keepUntil(time) {
    this.#keptUntil = Math.max(this.#keptUntil, time);
    this.#file();
  }

  /**
   * Releases for a guard that has ended and was not lost, if and when no other
   * one needs the lock. It waits only for a release that is sent at once.
   *
   * @param {Send} send
   * @param {number} deadline that of the guard
   * @returns {Promise<unknown> | undefined}
   */
  release(send, deadline) {
    if (this.#isFreed || this.#isKept || this.isHeld) return undefined;
    if (!this.#isWanted) return this.free(send);
    this.#putOff = { send, deadline };
    this.#file();
    return undefined;
  }

  /** Goes on with what was waiting for an acquire that has ended. */
  resume() {
    const putOff = this.#putOff;
    this.#putOff = undefined;
    this.#file();
    if (!putOff || putOff.deadline <= now()) return;
    this.release(putOff.send, putOff.deadline)?.catch(({ message }) => {
      const name = JSON.stringify(this.claim.names[0]);
      this.claim.cluster.log.warn(`the release of ${name} failed: ${message}`);
    });
  }

  /**
   * Releases at once. The guards that are left lose the lock.
   *
   * @param {Send} send
   */
  free(send) {
    this.#isFreed = true;
    this.#file();
    const { token, claim } = this;
    const reply = startRelease(claim.names[0], token, claim, send);
    for (const lease of this.#leases) {
      lease.checkDeadline();
      lease.lose("not_holder", "this program has released its token");
    }
    return reply;
  }

  get #isKept() {
    return now() < this.#keptUntil;
  }

  /** Whether an acquire in flight may give the token another guard. */
  get #isWanted() {
    const { key, names } = this.claim;
    if (!key) return false;
    return flightsByName
      .get(names[0])
      .some(({ isForGuard, claim }) => isForGuard && claim.isLike(this.claim));
  }

  /** Enters it into the registry, or takes it out if it is of no more use. */
  #file() {
    const { token, claim } = this;
    const isInUse =
      this.#leases.size > 0 || this.#putOff || (this.#isKept && this.#isWanted);
    if (isInUse && !this.#isFreed) {
      heldByToken.set(token, this);
      if (claim.key) heldByKey.add(claim.key, this);
    } else if (heldByToken.get(token) === this) {
      heldByToken.delete(token);
      heldByKey.delete(claim.key, this);
    }
  }
}

/** An acquire with an owner that is in flight. */
class AcquireInFlight {
  /**
   * The releases of its locks that have been in flight at the same time.
   *
   * @type {Release[]}
   */
  releases;

  /**
   * @param {Claim} claim
   * @param {{ isForGuard: boolean }} purpose
   */
  constructor(claim, { isForGuard }) {
    this.claim = claim;
    this.isForGuard = isForGuard;
    this.releases = releasesOf(claim);
    for (const name of claim.names) flightsByName.add(name, this);
  }

  /** Call it after the guard, if there is one, has joined its HeldToken. */
  end() {
    for (const name of this.claim.names) flightsByName.delete(name, this);
    for (const heldToken of heldByKey.get(this.claim.key)) heldToken.resume();
  }
}

/**
 * Whether a guard holds with this owner and these terms.
 *
 * @param {Claim} claim
 */
function isNested(claim) {
  const heldTokens = heldByKey.get(claim.key);
  return heldTokens.some((one) => one.isHeld && one.claim.isLike(claim));
}

/**
 * The releases in flight for any of its locks.
 *
 * @param {Claim} claim
 */
function releasesOf({ names }) {
  return names.flatMap((name) => releasesByName.get(name));
}

/**
 * Releases by the bare token, whatever guards it has.
 *
 * @param {Cluster} cluster
 * @param {{ name: string, token: string }} proof
 * @param {Send} send
 */
function releaseToken(cluster, { name, token }, send) {
  const heldToken = heldByToken.get(token);
  const isRightLock =
    heldToken?.claim.names.includes(name) &&
    cluster.mayBe(heldToken.claim.cluster);
  return heldToken && isRightLock
    ? heldToken.free(send)
    : startRelease(name, token, undefined, send);
}

/**
 * Records a release as in flight, and sends it once the caller has returned.
 *
 * @param {string} name
 * @param {string} token
 * @param {Claim | undefined} claim
 * @param {Send} send
 */
function startRelease(name, token, claim, send) {
  const reply = Promise.resolve().then(send);
  const forget = () => releasesByName.delete(name, release);
  /** @type {Release} */
  const release = { token, claim, ended: reply.then(forget, forget) };
  releasesByName.add(name, release);
  // An acquire in flight may have been answered with this token already.
  for (const flight of flightsByName.get(name)) {
    if (!claim || claim.isLike(flight.claim)) flight.releases.push(release);
  }
  return reply;
}

exports.AcquireInFlight = AcquireInFlight;
exports.HeldToken = HeldToken;
exports.isNested = isNested;
exports.releasesOf = releasesOf;
exports.releaseToken = releaseToken;
