// All that this package takes from Node.js.
//
// The timers and the clock are not the global ones. Jest's fake timers replace
// those, but a cluster goes on counting real time.
//
// A bundle that is an ES module has no `require`, so `getBuiltinModule` comes
// first. Node.js has it from 20.16 on.

"use strict";

const load = process.getBuiltinModule;
const timers = load?.("node:timers") ?? require("node:timers");
const { performance } = load?.("node:perf_hooks") ?? require("node:perf_hooks");
const { clearImmediate, clearTimeout, setImmediate, setTimeout } = timers;

module.exports = {
  asyncHooks: load?.("node:async_hooks") ?? require("node:async_hooks"),
  crypto: load?.("node:crypto") ?? require("node:crypto"),
  dns: load?.("node:dns") ?? require("node:dns"),
  fs: load?.("node:fs") ?? require("node:fs"),
  http: load?.("node:http") ?? require("node:http"),
  https: load?.("node:https") ?? require("node:https"),
  net: load?.("node:net") ?? require("node:net"),
  os: load?.("node:os") ?? require("node:os"),
  path: load?.("node:path") ?? require("node:path"),
  tls: load?.("node:tls") ?? require("node:tls"),
  util: load?.("node:util") ?? require("node:util"),
  clearImmediate,
  clearTimeout,
  performance,
  setImmediate,
  setTimeout,
};
