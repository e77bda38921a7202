"use strict";

const js = require("@eslint/js");
const globals = require("globals");

const faked = [
  "clearImmediate",
  "clearTimeout",
  "performance",
  "setImmediate",
  "setTimeout",
].map((name) => ({ name, message: "Take it from platform/builtins.js." }));

module.exports = [
  js.configs.recommended,
  { languageOptions: { globals: globals.nodeBuiltin } },
  {
    files: ["**/*.js"],
    languageOptions: { sourceType: "commonjs" },
    rules: { strict: "error", "no-restricted-globals": ["error", ...faked] },
  },
];
