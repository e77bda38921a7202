// A user's tests for Jest. package.test.mjs runs them.

/* global jest */

"use strict";

const { randomUUID } = require("node:crypto");
const { setTimeout: sleep } = require("node:timers/promises");
const { runInNewContext } = require("node:vm");

const { afterEach, expect, test } = require("@jest/globals");
const { AlreadyDoneError, Client, HeldError } = require("lockstead");

const client = new Client(undefined, { timeout: 60_000 });
const newName = () => `node/${randomUUID()}`;

jest.setTimeout(100_000);
afterEach(() => jest.useRealTimers());

test("errors and results belong to the test's realm", async () => {
  const name = newName();
  await client.withLock(name, async () => {
    const error = await client.lock(name).catch((error) => error);
    expect(error).toBeInstanceOf(HeldError);
    expect(error).toBeInstanceOf(Error);
    expect((await client.get(name)).holders[0].names).toStrictEqual([name]);
  });
});

test("arguments may come from another realm", async () => {
  const [name, options] = [
    newName(),
    runInNewContext(`({
      schedule: "@daily",
      zone: "UTC",
      at: new Date(),
      also: [],
      labels: new Map([["why", "test"]]),
    })`),
  ];
  await client.withLock(name, options, async (lock) => {
    expect(lock.period).toBeInstanceOf(Date);
    expect((await client.get(name)).holders[0].metadata.why).toBe("test");
  });
  await expect(client.lock(name, options)).rejects.toThrow(AlreadyDoneError);
  await expect(client.lock(name, { ttl: options.at })).rejects.toThrow(/ttl/);
});

test("fake timers neither end a lock nor stop its renewals", async () => {
  jest.useFakeTimers();
  await client.withLock(newName(), { ttl: 10_000 }, async (lock) => {
    expect(jest.getTimerCount()).toBe(0);
    jest.advanceTimersByTime(3_600_000);
    // Only a renewal makes this rise.
    for (let before = Infinity; lock.held && lock.validFor <= before;) {
      before = lock.validFor;
      await sleep(10);
    }
    expect(lock.held).toBe(true);
  });
});

test("a lock that is left behind is no open handle", async () => {
  globalThis.left = await client.lock(newName());
  expect(globalThis.left.held).toBe(true);
});
