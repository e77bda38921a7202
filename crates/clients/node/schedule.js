// A queue of items, ordered by the time at which they are due.

"use strict";

/** @template Item */
class Schedule {
  /** @type {{ at: number, item: Item }[]} */
  #entries = [];
  /** @type {Map<Item, number>} */
  #times = new Map();

  /** When the first item is due. */
  get next() {
    return this.#entries[0]?.at ?? Infinity;
  }

  /**
   * Adds an item, or moves it.
   *
   * @param {Item} item
   * @param {number} at
   */
  set(item, at) {
    this.delete(item);
    this.#entries.splice(this.#countUntil(at), 0, { at, item });
    this.#times.set(item, at);
  }

  /** @param {Item} item */
  delete(item) {
    const at = this.#times.get(item);
    if (at === undefined) return;
    let index = this.#countUntil(at) - 1;
    while (this.#entries[index].item !== item) index -= 1;
    this.#entries.splice(index, 1);
    this.#times.delete(item);
  }

  /**
   * The first items that are due at `time`.
   *
   * @param {number} time
   */
  peek(time, countMax = Infinity) {
    const count = Math.min(this.#countUntil(time), countMax);
    return this.#entries.slice(0, count).map(({ item }) => item);
  }

  /**
   * As `peek`, but removes them.
   *
   * @param {number} time
   */
  take(time, countMax = Infinity) {
    const items = this.peek(time, countMax);
    this.#entries.splice(0, items.length);
    for (const item of items) this.#times.delete(item);
    return items;
  }

  /** @param {number} time */
  #countUntil(time) {
    let [low, high] = [0, this.#entries.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#entries[middle].at <= time) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

exports.Schedule = Schedule;
