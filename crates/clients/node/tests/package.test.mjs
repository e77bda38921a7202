// The package as users load it: by require and import, in Jest, in TypeScript
// and in a bundle.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import fs from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { dirname, join, sep } from "node:path";
import { after, test } from "node:test";
import { fileURLToPath } from "node:url";

import { limit, newName } from "./support.mjs";

const require = createRequire(import.meta.url);
const source = fileURLToPath(new URL("..", import.meta.url));
const { files } = require("../package.json");
const tool = (name, file) =>
  join(dirname(require.resolve(`${name}/package.json`)), file);

const project = fs.mkdtempSync(join(tmpdir(), "lockstead-"));
after(() => fs.rmSync(project, { recursive: true }));
fs.cpSync(join(source, "tests/project"), project, { recursive: true });
fs.writeFileSync(join(project, "package.json"), "{}");
for (const file of ["package.json", ...files]) {
  const copy = join(project, "node_modules/lockstead", file);
  fs.cpSync(join(source, file), copy, { recursive: true });
}

/** Runs Node.js in the project, and resolves to all that it has printed. */
function node(...args) {
  const options = { cwd: project, timeout: 110_000 };
  return new Promise((resolve, reject) => {
    execFile(process.execPath, args, options, (error, stdout, stderr) => {
      if (error) reject(new Error(stdout + stderr, { cause: error }));
      else resolve(stdout + stderr);
    });
  });
}

test("the package has every module", () => {
  const missing = fs
    .globSync("**/*.js", { cwd: source, exclude: ["node_modules", "tests"] })
    .filter((file) => !files.includes(file.split(sep)[0]));
  assert.deepEqual(missing, ["eslint.config.js"]);
});

test("require and import give the same classes", limit, async () => {
  const flag = "--no-experimental-require-module";
  const flags = process.allowedNodeEnvironmentFlags.has(flag) ? [flag] : [];
  const code = `
    const required = require("lockstead");
    for (const path of ["lockstead", "./node_modules/lockstead/index.js"]) {
      import(path).then((imported) => {
        const same = (name) => imported[name] === required[name];
        console.log(Object.keys(required).filter(same).join());
      });
    }`;
  const names =
    "AlreadyDoneError,Client,HeldError,LocksteadError,NotHolderError,RefusedError,UnavailableError\n";
  assert.equal(await node(...flags, "-e", code), names + names);
});

test("Jest needs no configuration", limit, async () => {
  const said = await node(
    tool("jest", "bin/jest.js"),
    "--detectOpenHandles",
    "--no-watchman",
    `--cacheDirectory=${join(project, "cache")}`,
  );
  assert.doesNotMatch(said, /open handles? potentially|torn down|Warning/);
});

// TypeScript 7 has no node10.
for (const [compiler, module, resolution, ...endings] of [
  ["typescript", "nodenext", "nodenext", "mts", "cts"],
  ["typescript", "node16", "node16", "mts", "cts"],
  ["typescript", "esnext", "bundler", "ts"],
  ["typescript5", "node16", "node16", "mts", "cts"],
  ["typescript5", "commonjs", "node10", "ts"],
]) {
  test(`${compiler} finds the types with ${resolution}`, limit, async () => {
    const copies = endings.map((ending) => `${resolution}.${ending}`);
    for (const copy of copies) {
      fs.copyFileSync(join(project, "uses.ts"), join(project, copy));
    }
    const options = `--strict --noEmit --skipDefaultLibCheck --target es2022 --module ${module} --moduleResolution ${resolution}`;
    const tsc = tool(compiler, "bin/tsc");
    assert.equal(await node(tsc, ...options.split(" "), ...copies), "");
  });
}

test("a bundle that is an ES module takes a lock", limit, async () => {
  const contents = `import { Client } from "lockstead";
      console.log(await new Client().withLock("${newName()}", () => "held"));`;
  await require("esbuild").build({
    stdin: { contents, resolveDir: project },
    outfile: join(project, "bundle.mjs"),
    bundle: true,
    format: "esm",
    platform: "node",
  });
  assert.equal(await node("bundle.mjs"), "held\n");
});
