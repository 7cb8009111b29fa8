// The first command in a clone: the real scripts and the real npm, on a project with one library.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { test, type TestContext } from "node:test";
import { readManifest } from "../../scripts/package/manifest.ts";
import { needs } from "../../src/base/testing/needs.ts";
import { cleanEnv, Program, ROOT } from "./program.ts";

const OPTIONS = { timeout: 300_000, ...needs("Linux's tools") };
/** What npm runs for `npm test`. Most cases leave the outer npm out, to save its time. */
const RUN = "node scripts/run.cjs scripts/test/test.ts";

function newClone(t: TestContext, program = 'console.log(require("library"))') {
  const root = fs.mkdtempSync(path.join(tmpdir(), "skein setup-"));
  t.after(() => fs.rmSync(root, { recursive: true, force: true }));
  const write = (name: string, text: string): void => {
    fs.mkdirSync(path.join(root, name, ".."), { recursive: true });
    fs.writeFileSync(path.join(root, name), text);
  };
  /** Makes the project depend on a library that exports its own `version`. */
  const dependOn = (version: string): void => {
    const resolved = `file:library-${version}.tgz`;
    const own = { name: "clone", devDependencies: { library: resolved } };
    const packages = { "": own, "node_modules/library": { version, resolved, dev: true } };
    write("library/package.json", JSON.stringify({ name: "library", version }));
    write("library/index.js", `module.exports = "${version}";`);
    execFileSync("tar", ["-czf", `library-${version}.tgz`, "library"], { cwd: root });
    write("package.json", JSON.stringify({ ...own, scripts: readManifest().scripts }));
    write("package-lock.json", JSON.stringify({ lockfileVersion: 3, packages }));
  };
  dependOn("1.0.0");
  write("scripts/test/test.ts", program);
  for (const name of ["scripts/run.cjs", "scripts/setup.cjs", "scripts/launch.cjs"]) {
    fs.cpSync(path.join(ROOT, name), path.join(root, name));
  }
  fs.symlinkSync(path.join(ROOT, "src"), path.join(root, "src"));
  const env = cleanEnv({ npm_config_cache: `${root}/cache`, npm_config_offline: "true" });
  const start = (command: string): Program => {
    const started = new Program(["sh", "-c", command], env, root);
    t.after(() => started.kill("SIGKILL"));
    return started;
  };
  const run = async (command = RUN) => {
    const started = start(command);
    const { code } = await started.exited;
    return { code, out: started.stdout, err: started.stderr };
  };
  return { dependOn, start, run };
}

test("the first command installs, whatever the user's npm settings", OPTIONS, async (t) => {
  const { run } = newClone(t);
  const first = await run("NODE_ENV=production npm test -s --ignore-scripts --dry-run");
  assert.equal(first.out, "1.0.0\n", first.err);
  assert.deepEqual(await run(), { code: 0, out: "1.0.0\n", err: "" });
});

test("a new lock file or a lost library installs again, but not npm ci", OPTIONS, async (t) => {
  const { dependOn, run } = newClone(t);
  await run("npm ci --ignore-scripts");
  assert.equal((await run()).err, "");
  dependOn("2.0.0");
  assert.equal((await run()).out, "2.0.0\n");
  assert.equal((await run(`rm -r node_modules/library; ${RUN}`)).out, "2.0.0\n");
});

test("a failed install says so, and the next command repairs it", OPTIONS, async (t) => {
  const { run } = newClone(t);
  const failed = await run(`mv library-1.0.0.tgz away; ${RUN}`);
  assert.match(failed.err, /skein: npm ci failed.*again\n$/);
  assert.equal(failed.code, 1);
  const halfUnpacked = "mkdir -p node_modules/library; cp library/*.json node_modules/library";
  assert.equal((await run(`mv away library-1.0.0.tgz; ${halfUnpacked}; ${RUN}`)).out, "1.0.0\n");
});

test("SIGTERM to npm reaches the program", OPTIONS, async (t) => {
  const program = `process.on("SIGTERM", () => process.exit(console.log("stopped")));
    setTimeout(() => {}, 60_000);
    console.log("running");`;
  const npm = newClone(t, program).start("exec npm test -s");
  await npm.saw(/running/);
  npm.child.kill("SIGTERM");
  await npm.saw(/stopped/);
});
