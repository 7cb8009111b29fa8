// The loader's cache of compiled code, in a package with one tiny program.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { chmodSync, copyFileSync, globSync, mkdirSync, mkdtempSync, readdirSync } from "node:fs";
import { readFileSync, rmSync, utimesSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { test, type TestContext } from "node:test";

const PROGRAM = `function later() { return "alpha"; }\nconsole.log(later());`;
const COMPILED = { output: "alpha\n", isCached: false };
const CACHED = { output: "alpha\n", isCached: true };

function newPackage(t: TestContext) {
  const root = mkdtempSync(path.join(tmpdir(), "skein-loader-"));
  t.after(() => rmSync(root, { recursive: true }));
  mkdirSync(`${root}/dist`);
  copyFileSync(`${import.meta.dirname}/../launch.cjs`, `${root}/dist/launch.cjs`);
  copyFileSync(`${import.meta.dirname}/bin/loader.cjs`, `${root}/dist/loader.cjs`);
  writeFileSync(`${root}/dist/package.json`, "{}");
  writeFileSync(`${root}/dist/main.cjs`, `require("./launch.cjs").loadProgram("program.cjs");`);
  writeFileSync(`${root}/dist/program.cjs`, PROGRAM);
  const run = (variables = {}, options: string[] = []) => {
    const env = { NODE_DEBUG: "skein", ...variables };
    const args = [...options, `${root}/dist/main.cjs`];
    const { status, stdout, stderr } = spawnSync(process.execPath, args, { env });
    assert.equal(status, 0, String(stderr));
    return { output: String(stdout), isCached: String(stderr).includes("precompiled") };
  };
  return { root, cache: `${root}/node_modules/.cache/skein`, run };
}

test("each set of V8's options has its own code, from the second run on", (t) => {
  const { run } = newPackage(t);
  assert.deepEqual(run(), COMPILED);
  assert.deepEqual(run({}, ["--no-maglev"]), COMPILED);
  assert.deepEqual(run(), CACHED);
  assert.deepEqual(run({}, ["--no-maglev"]), CACHED);
});

test("a changed source of the same length does not run the old code", (t) => {
  const { root, run } = newPackage(t);
  run();
  writeFileSync(`${root}/dist/program.cjs`, PROGRAM.replace("alpha", "omega"));
  assert.deepEqual(run(), { output: "omega\n", isCached: false });
});

test("corrupt code is not run, and is replaced", (t) => {
  const { cache, run } = newPackage(t);
  run();
  const [file] = globSync(`${cache}/*/program.cjs.bin`);
  const code = readFileSync(file!, "latin1");
  for (const corrupt of ["", code.slice(0, -8), code.replace("alpha", "wrong")]) {
    writeFileSync(file!, corrupt, "latin1");
    assert.deepEqual(run(), COMPILED);
  }
  assert.deepEqual(run(), CACHED);
});

test("the cache keeps its newest folders, and whatever is not its own", (t) => {
  const { cache, run } = newPackage(t);
  for (const name of ["other", ...Array.from({ length: 20 }, (_, at) => `code-${at}-0`)]) {
    mkdirSync(`${cache}/${name}`, { recursive: true });
    utimesSync(`${cache}/${name}`, 1, 1);
  }
  run();
  assert.equal(readdirSync(cache).length, 17);
  assert.ok(readdirSync(cache).includes("other"));
  assert.deepEqual(run(), CACHED);
});

test("a package that is read-only keeps no cache where other users can write", (t) => {
  const { root, run } = newPackage(t);
  // Not even root can make the package's own cache then.
  writeFileSync(`${root}/node_modules`, "");
  mkdirSync(`${root}/shared`);
  chmodSync(`${root}/shared`, 0o1777);
  for (const name of ["HOME", "XDG_CACHE_HOME"]) {
    assert.deepEqual(run({ [name]: `${root}/shared` }), COMPILED);
    assert.deepEqual(readdirSync(`${root}/shared`), [], name);
  }
});

test("only the build writes the code of an image", (t) => {
  const { root, run } = newPackage(t);
  mkdirSync(`${root}/compiled`);
  run();
  assert.deepEqual(run({ SKEIN_PRECOMPILE: "1" }), COMPILED);
  assert.deepEqual(run(), CACHED);
});
