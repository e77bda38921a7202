// All that this package takes from Node.js.
//
// The timers and the clock are not the global ones. Jest's fake timers replace
// those, but a cluster goes on counting real time.
//
// A bundle that is an ES module has no `require`.

"use strict";

const load = process.getBuiltinModule;
const timers = load("node:timers");
const { performance } = load("node:perf_hooks");
const { clearImmediate, clearTimeout, setImmediate, setTimeout } = timers;

module.exports = {
  asyncHooks: load("node:async_hooks"),
  crypto: load("node:crypto"),
  dns: load("node:dns"),
  fs: load("node:fs"),
  http: load("node:http"),
  https: load("node:https"),
  net: load("node:net"),
  os: load("node:os"),
  path: load("node:path"),
  tls: load("node:tls"),
  util: load("node:util"),
  clearImmediate,
  clearTimeout,
  performance,
  setImmediate,
  setTimeout,
  wallNow: Date.now,
};
