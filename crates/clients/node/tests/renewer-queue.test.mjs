import assert from "node:assert/strict";
import { test } from "node:test";

import { RenewerQueue } from "../renewer/queue.js";

/** Returns a function that gives integers below its argument, from `seed`. */
function seeded(seed) {
  return (limit) => {
    seed = (seed * 48_271) % (2 ** 31 - 1);
    return seed % limit;
  };
}

// A small spread makes many items due at the same time.
for (const [seed, spread] of [1, 3, 50, 100_000].entries()) {
  test(`a queue acts as a sorted list, with times below ${spread}`, () => {
    const random = seeded(seed + 1);
    const queue = new RenewerQueue();
    const all = Array.from({ length: 2_000 }, (_, id) => ({ id }));
    let model = [];
    for (let step = 0; step < 12_000; step++) {
      // The queue fills up and runs empty in turn.
      const isFilling = step % 4_000 < 2_000;
      const isSet = random(10) < (isFilling ? 9 : 1);
      const taken = model[random(2) && random(model.length || 1)]?.item;
      const item = (!isFilling && taken) || all[random(all.length)];
      model = model.filter((entry) => entry.item !== item);
      if (isSet) {
        const at = random(spread);
        queue.set(item, at);
        model = [...model, { at, item }].sort((a, b) => a.at - b.at);
      } else {
        queue.delete(item);
      }
      const time = random(spread + 1) - 1;
      const countMax = [1, 256, undefined][random(3)];
      const due = model.filter(({ at }) => at <= time).slice(0, countMax);
      const expected = due.map((entry) => entry.item.id);
      const found = queue.peek(time, countMax).map(({ id }) => id);
      assert.deepEqual(found, expected, `step ${step}`);
      assert.equal(queue.next, model[0]?.at ?? Infinity, `step ${step}`);
    }
  });
}

test("a renewal shifts few entries, also with mixed TTLs", (t) => {
  const [count, random] = [20_000, seeded(1)];
  const queue = new RenewerQueue();
  for (let at = 0; at < count; at++) queue.set({}, at);
  let shifted = 0;
  const { splice } = Array.prototype;
  t.after(() => (Array.prototype.splice = splice));
  Array.prototype.splice = function (start, ...rest) {
    shifted += this.length - start;
    return splice.call(this, start, ...rest);
  };
  for (let renewal = 0; renewal < count; renewal++) {
    const [item] = queue.peek(Infinity, 1);
    queue.set(item, queue.next + count / (1 + random(3)));
  }
  assert.ok(shifted / count < 500, `${shifted / count} for each renewal`);
});
