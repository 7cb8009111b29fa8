// The usual ways to install Skein, with the real npm, outside the checkout.
import assert from "node:assert/strict";
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { after, before, test } from "node:test";
import { readManifest } from "../../scripts/package/manifest.ts";
import { needs } from "../../src/base/testing/needs.ts";
import { output } from "../package/programs.ts";
import { copyClone, NPM_INSTALL } from "../package/suite.ts";
import { cleanEnv, Program, ROOT } from "./program.ts";
import { ANY_PORT_URL, freePort } from "./server-process.ts";

const OPTIONS = { timeout: 600_000, ...needs("a POSIX shell") };
const DIR = mkdtempSync(path.join(tmpdir(), "skein-install-"));
const CLONE = path.join(DIR, "clone");
const { version, exports } = readManifest();

const run = (cwd: string, ...command: string[]) => output(cwd, command, cleanEnv());

before(async () => {
  await copyClone(CLONE);
  const author = ["-c", "user.name=test", "-c", "user.email=test@example.com"];
  await run(CLONE, "git", "init", "--quiet");
  await run(CLONE, "git", "add", "--all");
  await run(CLONE, "git", ...author, "commit", "--quiet", "--no-gpg-sign", "--message=Test");
});
after(() => rmSync(DIR, { recursive: true, force: true }));

async function newProject(name: string, ...installed: string[]): Promise<string> {
  const project = path.join(DIR, name);
  mkdirSync(project);
  writeFileSync(path.join(project, "package.json"), "{}");
  await run(project, ...NPM_INSTALL, ...installed);
  return project;
}

/** The three programs in `bin` work, and the server has its console and knows its commit. */
async function servePut(bin: string): Promise<void> {
  const cwd = mkdtempSync(path.join(DIR, "run-"));
  const url = `http://127.0.0.1:${await freePort()}`;
  const flags = [`--listen-client-urls=${url}`, `--advertise-client-urls=${url}`];
  const command = [`${bin}/skein`, ...flags, `--listen-peer-urls=${ANY_PORT_URL}`];
  const ctl = (...args: string[]) =>
    run(cwd, `${bin}/skeinctl`, `--endpoints=${url}`, "--command-timeout=60s", ...args);
  const server = new Program(command, cleanEnv(), cwd);
  try {
    await server.saw(/ready to serve client/);
    assert.equal(await ctl("put", "city", "北京"), "OK\n");
    assert.equal(await ctl("get", "city"), "city\n北京\n");
    assert.equal((await fetch(`${url}/console/app.js`)).status, 200);
    await ctl("snapshot", "save", "saved.db");
  } finally {
    server.kill("SIGKILL");
    await server.exited;
  }
  const status = await run(cwd, `${bin}/skeinutl`, "snapshot", "status", "saved.db", "-w", "json");
  assert.match(status, /"revision":2\b/);
  const commit = (await run(CLONE, "git", "rev-parse", "HEAD")).slice(0, 12);
  assert.match(await run(cwd, `${bin}/skein`, "--version"), new RegExp(`Git SHA: ${commit}`));
}

test("the tarball of npm pack installs globally, and serves a put", OPTIONS, async () => {
  await run(CLONE, "npm", "pack", "--no-ignore-scripts");
  const prefix = path.join(DIR, "global");
  await run(CLONE, ...NPM_INSTALL, "--global", `--prefix=${prefix}`, `./skeindb-${version}.tgz`);
  await servePut(path.join(prefix, "bin"));
});

test("a Git URL installs the programs, the imports and their types", OPTIONS, async () => {
  const asInReadme = ["--allow-git=root", `git+file://${CLONE}`];
  const project = await newProject("from-git", "--no-ignore-scripts", ...asInReadme);
  await servePut(path.join(project, "node_modules/.bin"));
  const imports = Object.keys(exports)
    .filter((name) => name !== "./package.json")
    .map((name, at) => `export * as part${at} from "${path.posix.join("skeindb", name)}";\n`);
  const files = ["esm.mts", "cjs.cts"];
  for (const file of files) writeFileSync(path.join(project, file), imports.join(""));
  const tsc = [
    path.join(ROOT, "node_modules/typescript/bin/tsc"),
    "--strict",
    "--module",
    "nodenext",
  ];
  const types = ["--types", "node", "--typeRoots", path.join(ROOT, "node_modules/@types")];
  await run(project, process.execPath, ...tsc, ...types, ...files);
  for (const file of ["esm.mjs", "cjs.cjs"]) await run(project, process.execPath, file);
});

test("the programs of an installation that was not built say so in one line", OPTIONS, async () => {
  // This is all that npm installs from a Git URL if it may run no scripts.
  const installed = path.join(DIR, "unbuilt");
  for (const name of ["bin", "package.json"]) {
    cpSync(path.join(ROOT, name), path.join(installed, name), { recursive: true });
  }
  for (const name of ["skein", "skeinctl", "skeinutl"]) {
    const program = new Program([path.join(installed, "bin", name)], cleanEnv(), installed);
    assert.equal((await program.exited).code, 1);
    assert.match(program.stderr, new RegExp(`^${name}: .* not built.*npm run package.*\n$`));
  }
});
