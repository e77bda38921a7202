// Compiles only if the types fit what a program does with them.

import {
  AlreadyDoneError,
  Client,
  HeldError,
  LocksteadError,
  NotHolderError,
  RefusedError,
  UnavailableError,
  type AcquireOptions,
  type Hold,
  type Job,
  type Lock,
  type LockOptions,
  type LockState,
  type LostReason,
} from "lockstead";

const client = new Client("https://127.0.0.1:7401", {
  timeout: 5_000,
  key: "lsk_secret",
  ca: "ca.pem",
});
new Client();
new Client(["10.0.0.1:7401", new URL("http://proxy/locks")], {
  keyFile: "key.txt",
  logger: console,
});
const acquire: AcquireOptions = { ttl: 10_000, wait: Infinity };
const options: LockOptions = {
  ...acquire,
  owner: "web-3",
  delay: 1_000,
  labels: { host: "web-3", order: 7 },
  signal: AbortSignal.timeout(1_000),
};

const fence: number = await client.withLock("a", (lock) => lock.fence);
const text: string = await client.withLock(
  "a",
  { ...options, keep: 72_000_000 },
  async (lock, signal) => {
    signal.throwIfAborted();
    return `${lock.name} ${lock.held} ${lock.validFor}`;
  },
);

const lock: Lock = await client.lock("a", { ...options, unlessDone: true });
lock.signal.addEventListener("abort", () => console.log(lock.signal.reason));
const why: LostReason | null = lock.lostReason;
await lock.release();
await lock.keep(72_000_000);
await lock[Symbol.asyncDispose]();
{
  await using another = await client.lock("a");
  console.log(another.token.length);
}

const token: string = await client.acquire("a", acquire);
const same: string = await client.acquireAs("a", "web-3", { ttl: 10_000 });
await client.renew("a", token, { ttl: 10_000 });
await client.release("a", same);

const both = await client.lock("a", { limit: 4, permits: 2, also: ["b"] });
const names: readonly string[] | undefined = both.names;
await client.acquire("a", { shared: true, also: names });
await client.acquireAs("a", "web-3", { ttl: 10_000, limit: 4 });

const gpus = ["gpu/0", "gpu/1"];
const gpu: string = await client.withLockAnyOf(gpus, ({ name }) => name);
await client.lockAnyOf(gpus, { limit: 2, labels: { after: gpu } });
// @ts-expect-error A pool has no owner.
await client.lockAnyOf(gpus, { owner: "web-3" });

const state: LockState | undefined = await client.get("a");
console.log(state?.waiters[0]?.waiting_ms, state?.holders[0]?.cooldown?.why);
console.log(state?.waiters[0]?.metadata["host"], state?.holders[0]?.done);
console.log(
  state?.holder_count,
  state?.holders[0]?.limit,
  state?.waiters[0]?.mode,
);
for await (const { name, holders } of client.list("jobs/")) {
  for (const { fence } of holders) {
    const broken = await client.breakLock(name, fence, "stuck", {
      holderIsDead: true,
    });
    console.log(broken.free_in_ms);
  }
}

try {
  await client.lock("a");
} catch (error) {
  if (error instanceof AlreadyDoneError) {
    console.log(error.period.getTime(), error.lastSuccess.host);
  } else if (error instanceof HeldError) {
    console.log(error.holderPeriod?.getTime());
    const expiresIn: number | undefined = error.expiresIn;
    console.log(error.holders[0]?.metadata["host"], expiresIn);
    console.log(error.lockName, error.holderCount, error.permitsTaken);
  } else if (
    error instanceof NotHolderError ||
    error instanceof RefusedError ||
    error instanceof UnavailableError
  ) {
    const any: LocksteadError = error;
    console.log(any.code, any.message);
  }
}

const nightly = { schedule: "0 3 * * *", zone: "UTC", at: new Date() };
await client.withLock("a", nightly, (lock) => lock.period?.getTime());
const run = await client.lock("a", nightly);
await run.done?.();
await run.fail?.();
const job: Job | undefined = await client.getJob("a");
console.log(job?.last_success?.fence, job?.overdue, job?.paused?.reason);
const next: Date = await client.declareJob("a", "@daily", { overdueAfter: 1 });
await client.declareJob("a", "@daily").catch((error: unknown) => {
  if (error instanceof AlreadyDoneError) console.log(error.paused, next);
});

const resumed = { renewals: true, after: "id", signal: lock.signal };
for await (const event of client.watchPrefix("jobs/", resumed)) {
  const holds: Hold[] = event.type === "state" ? event.holds : [event.hold];
  console.log(event.id, holds[0]?.name, holds[0]?.why, holds[0]?.fence);
}
// @ts-expect-error: only a state has holds
for await (const event of client.watch("a")) console.log(event.holds);
for await (const event of client.watchPrefix("a", { outages: true })) {
  if (event.type === "disconnected") console.log(event.id, event.message);
}
for await (const event of client.watch("a", resumed)) {
  // @ts-expect-error: only a watch that asks for outages gets them
  if (event.type === "disconnected") break;
}

// A mock can leave out the optional fields.
const mockLock: Lock = {
  name: "a",
  fence: 1,
  token: "secret",
  held: true,
  validFor: 1_000,
  signal: new AbortController().signal,
  lostReason: null,
  async release() {},
  async keep() {},
  async [Symbol.asyncDispose]() {},
};
const mockState: LockState = {
  name: "a",
  holders: [
    {
      fence: 1,
      owner: null,
      key: null,
      mode: "exclusive",
      acquired_at: "2026-01-02T03:04:05.000Z",
      expires_in_ms: 1_000,
      metadata: {},
      cooldown: null,
      done: false,
    },
  ],
  waiters: [{ owner: null, waiting_ms: 0, metadata: {} }],
};
const mockClient: Pick<Client, "lock" | "get" | "watch"> = {
  lock: async (name) => ({ ...mockLock, name }),
  get: async (name) => ({ ...mockState, name }),
  async *watch(): ReturnType<Client["watch"]> {
    yield { type: "state", id: "1", holds: [] };
  },
};
await mockClient.lock("a");

// @ts-expect-error: a token alone can't record a result
await client.acquire("a", { schedule: "@daily" });
// @ts-expect-error: at is a Date
await client.lock("a", { schedule: "@daily", at: "03:00" });
// @ts-expect-error: there is no such option
await client.lock("a", { timeout: 1_000 });
// @ts-expect-error: times are numbers
await client.acquire("a", { ttl: "30s" });
// @ts-expect-error: further names are an array
await client.lock("a", { also: "b" });
console.log(fence, text, why);
