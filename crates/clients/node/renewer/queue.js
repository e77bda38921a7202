// A queue of items, ordered by the time at which they are due.

"use strict";

// A change moves the later entries of its array, so the queue is cut into chunks.
const CHUNK_MAX = 256;

/** @template {object} Item */
class RenewerQueue {
  /** @type {{ at: number, item: Item, chunk: object[] }[][]} No chunk is empty. */
  #chunks = [];
  /** The property in which an item has its entry. A large Map is much slower. */
  #key = Symbol("entry");

  /** When the first item is due. */
  get next() {
    return this.#chunks[0]?.[0].at ?? Infinity;
  }

  /**
   * Adds an item, or moves it.
   *
   * @param {Item} item
   * @param {number} at
   */
  set(item, at) {
    this.delete(item);
    const index = this.#indexOfChunkFor(at);
    const chunk = (this.#chunks[index] ??= []);
    const entry = { at, item, chunk };
    const place = chunk.findLastIndex((other) => other.at <= at) + 1;
    chunk.splice(place, 0, entry);
    /** @type {any} */ (item)[this.#key] = entry;
    if (chunk.length <= CHUNK_MAX) return;
    const half = chunk.splice(CHUNK_MAX / 2);
    for (const moved of half) moved.chunk = half;
    this.#chunks.splice(index + 1, 0, half);
  }

  /** @param {Item} item */
  delete(item) {
    /** @type {{ chunk: any[] } | undefined} */
    const entry = /** @type {any} */ (item)[this.#key];
    if (!entry) return;
    /** @type {any} */ (item)[this.#key] = undefined;
    const { chunk } = entry;
    if (chunk[0] === entry) chunk.shift();
    else chunk.splice(chunk.indexOf(entry), 1);
    if (chunk.length === 0) this.#chunks.splice(this.#chunks.indexOf(chunk), 1);
  }

  /**
   * The first items that are due at `time`.
   *
   * @param {number} time
   */
  peek(time, countMax = Infinity) {
    const items = [];
    for (const chunk of this.#chunks) {
      for (const { at, item } of chunk) {
        if (at > time || items.length === countMax) return items;
        items.push(item);
      }
    }
    return items;
  }

  /** @param {number} time */
  #indexOfChunkFor(time) {
    let [low, high] = [1, this.#chunks.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#chunks[middle][0].at <= time) low = middle + 1;
      else high = middle;
    }
    return low - 1;
  }
}

exports.RenewerQueue = RenewerQueue;
