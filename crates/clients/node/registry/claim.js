// What an acquire asks for, in a form that can be compared with others.

"use strict";

class Claim {
  /**
   * @param {import("../retry/cluster.js").Cluster} cluster
   * @param {string} name
   * @param {Partial<import("../protocol/values.js").Terms>} terms
   */
  constructor(
    cluster,
    name,
    { owner, also = [], anyOf, shared, limit, permits, ttl },
  ) {
    this.cluster = cluster;
    this.owner = owner;
    this.ttl = ttl;
    this.names = anyOf ?? [name, ...also];
    /** It asks for any one of its names. */
    this.isPool = anyOf !== undefined;
    // As in a node, an exclusive lock is one permit of one.
    this.permits = permits ?? 1;
    this.limit = shared ? Infinity : (limit ?? 1);
    /** The owner and the terms. Empty if there is no owner. */
    this.key = "";
    if (owner === undefined) return;
    const names = [...this.names].sort();
    this.key = JSON.stringify([owner, names, this.permits, this.limit]);
  }

  /**
   * An upper bound on the callers with this claim that hold at once. Those with
   * one owner share their hold.
   */
  get holdersMax() {
    if (this.owner !== undefined) return Infinity;
    return this.limit * (this.isPool ? this.names.length : 1);
  }

  /**
   * What was granted: for a pool, the claim of that one lock.
   *
   * @param {string} name
   * @returns {Claim}
   */
  narrowedTo(name) {
    if (!this.isPool) return this;
    const { cluster, limit, permits, ttl } = this;
    return new Claim(cluster, name, { limit, permits, ttl });
  }

  /**
   * Whether a node may answer both with one token.
   *
   * @param {Claim} other
   */
  isLike({ key, cluster }) {
    return key !== "" && key === this.key && this.cluster.mayBe(cluster);
  }

  /**
   * The first of its locks that it can't get while these claims are granted.
   * A pool is blocked only if all its locks are.
   *
   * @param {Claim[]} granted one for each token
   */
  blockedBy(granted) {
    if (granted.some((other) => this.isLike(other))) return undefined;
    const blocked = this.names.filter((name) => {
      const others = granted.filter(
        ({ names, cluster }) =>
          names.includes(name) && this.cluster.mayBe(cluster),
      );
      if (others.length === 0) return false;
      // An owner never has two holds of one lock.
      if (this.key && others.some(({ owner }) => owner === this.owner)) {
        return true;
      }
      const all = [this, ...others];
      const taken = all.reduce((sum, { permits }) => sum + permits, 0);
      return all.some(({ limit }) => taken > limit);
    });
    const hasRoom = this.isPool && blocked.length < this.names.length;
    return hasRoom ? undefined : blocked[0];
  }
}

exports.Claim = Claim;
