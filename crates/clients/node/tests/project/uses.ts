// A user's module. package.test.mjs compiles it for each module system.

import { Client, HeldError, type Lock } from "lockstead";

export const lock: Promise<Lock> = new Client().lock("a", { ttl: 1_000 });
export const holders = (error: unknown): number =>
  error instanceof HeldError ? error.holderCount : 0;
// @ts-expect-error: times are numbers
new Client().lock("a", { ttl: "30s" });
