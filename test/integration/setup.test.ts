// The first install of a clone: the real scripts and the real npm, on a project with three tiny
// packages, whose downloads the test can delay or refuse.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import path from "node:path";
import { test, type TestContext } from "node:test";
import { readManifest } from "../../scripts/package/manifest.ts";
import { ROOT } from "./program.ts";

const OPTIONS = { timeout: 300_000 };
const NATIVE = { optional: true, os: [process.platform], cpu: [process.arch] };
const PACKAGES = {
  library: { dev: true },
  binding: NATIVE,
  runtime: { ...NATIVE, bin: { node: "node" } },
};
const NODE = `#!/bin/sh\nPACKAGED=yes exec '${process.execPath}' "$@"\n`;
const PROGRAM = 'require("library"); console.log("packaged Node:", process.env.PACKAGED)';
/** What npm runs for a script. Most cases leave the outer npm out, to save its time. */
const RUN = "PATH=$PWD/node_modules/.bin:$PATH sh scripts/run.sh scripts/test/test.ts";
const RAN = "packaged Node: yes\n";

function writeProject(write: (name: string, text: string) => void, url: string): void {
  const { scripts, files } = readManifest();
  const own = {
    name: "clone",
    version: "1.0.0",
    devDependencies: { library: "1.0.0" },
    optionalDependencies: { binding: "1.0.0", runtime: "1.0.0" },
  };
  const packages: Record<string, object> = { "": own };
  for (const [name, fields] of Object.entries(PACKAGES)) {
    packages[`node_modules/${name}`] = { ...fields, version: "1.0.0", resolved: `${url}/${name}` };
    write(`registry/${name}/package.json`, JSON.stringify({ ...fields, name, version: "1.0.0" }));
    write(`registry/${name}/index.js`, "");
  }
  write("registry/runtime/node", NODE);
  // Every system's Node is too old for this project.
  const engines = { node: ">=999.0" };
  write("package.json", JSON.stringify({ ...own, private: true, scripts, files, engines }));
  write("package-lock.json", JSON.stringify({ lockfileVersion: 3, packages }));
  write("scripts/test/test.ts", PROGRAM);
  for (const name of ["scripts/run.sh", "scripts/setup.cjs", "scripts/setup-lock.cjs"]) {
    write(name, fs.readFileSync(path.join(ROOT, name), "utf8"));
  }
}

async function newClone(t: TestContext) {
  const root = fs.mkdtempSync(path.join(tmpdir(), "skein setup-"));
  const write = (name: string, text: string): void => {
    fs.mkdirSync(path.join(root, name, ".."), { recursive: true });
    fs.writeFileSync(path.join(root, name), text);
  };
  const registry = { refused: "", delayed: "" };
  const server = createServer(({ url }, response) => {
    const tar = ["-czC", path.join(root, "registry"), url!.slice(1)];
    const send = () =>
      response.setHeader("cache-control", "no-store").end(execFileSync("tar", tar));
    if (url === `/${registry.refused}`) response.writeHead(404).end();
    else if (url === `/${registry.delayed}`) server.emit("delayed", response, send);
    else send();
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => {
    server.close().closeAllConnections();
    fs.rmSync(root, { recursive: true, force: true });
  });
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  writeProject(write, url);
  write(".npmrc", `registry=${url}\nupdate-notifier=false`);
  const env = { PATH: process.env["PATH"], HOME: root, npm_node_execpath: process.execPath };
  /** `ended` resolves when every process that has the command's output has ended. */
  const start = (command = RUN) => {
    const child = spawn("sh", ["-c", command], { cwd: root, env, detached: true });
    const result = { out: "", err: "" };
    child.stdout.on("data", (chunk) => (result.out += chunk));
    child.stderr.on("data", (chunk) => (result.err += chunk));
    return { child, ended: once(child, "close").then(([code]) => ({ ...result, code })) };
  };
  /** Expects the program to run with all its packages. Returns the standard error. */
  const works = async (command = RUN): Promise<string> => {
    const { out, err, code } = await start(command).ended;
    assert.equal(out, RAN, err);
    assert.equal(code, 0, err);
    return err;
  };
  /** Starts a command, and resolves in the middle of its install. */
  const startInstall = async (command = RUN) => {
    registry.delayed = "library";
    const { child, ended } = start(command);
    const [, resume] = (await once(server, "delayed")) as [ServerResponse, () => void];
    registry.delayed = "";
    return { pid: child.pid!, ended, resume };
  };
  return { root, write, registry, start, works, startInstall };
}

test("of two commands at once, one installs and the other waits", OPTIONS, async (t) => {
  const { start, startInstall, works } = await newClone(t);
  const first = await startInstall();
  const second = start();
  await once(second.child.stderr, "data");
  first.resume();
  assert.equal((await first.ended).out, RAN);
  assert.equal((await second.ended).out, RAN);
  assert.match((await second.ended).err, /^skein: waiting for process \d+.*\n$/);
  assert.equal(await works(), "");
});

test("the install ends with its command, and the next command starts over", OPTIONS, async (t) => {
  const { startInstall, works, write } = await newClone(t);
  for (const [signal, target] of [
    ["SIGINT", "group"],
    ["SIGTERM", "npm"],
    ["SIGKILL", "npm"],
    ["SIGKILL", "group"],
  ] as const) {
    const { pid, ended } = await startInstall("exec npm test -s");
    process.kill(target === "group" ? -pid : pid, signal);
    assert.equal((await ended).out, "");
  }
  // The library is half unpacked, and a running process has the id of the lock's last holder.
  write("node_modules/library/package.json", '{"name":"library","version":"1.0.0"}');
  write(`.cache/setup-lock/${process.pid}-1`, "");
  await works();
});

test("a user's settings and another package manager change nothing", OPTIONS, async (t) => {
  const { works } = await newClone(t);
  const settings = "--ignore-scripts --omit=optional --no-bin-links --engine-strict --dry-run";
  await works(`npm test -s ${settings}`);
  await works(`rm -r node_modules; NODE_ENV=production npm_execpath=/pnpm.cjs ${RUN}`);
});

test("the packaged Node runs although npm has removed its link", OPTIONS, async (t) => {
  const { works, write } = await newClone(t);
  // This is what npm 10 does if it skips the Node of another system.
  write("old/npm", '#!/bin/sh\nPATH=$NEW_PATH npm "$@" && rm node_modules/.bin/node\n');
  await works(`chmod +x old/npm; export NEW_PATH="$PATH" PATH="$PWD/old:$PATH"; ${RUN}`);
  assert.equal(await works(), "");
});

test("a new lock file, a lost library or a damaged Node installs again", OPTIONS, async (t) => {
  const { works } = await newClone(t);
  for (const change of [
    "true",
    "echo >>package-lock.json",
    "rm -r node_modules/binding",
    "echo '(' >node_modules/runtime/node",
  ]) {
    assert.match(await works(`${change}; ${RUN}`), /installing/, change);
  }
});

test("each failure names its cause, and lasts no longer than the cause", OPTIONS, async (t) => {
  const { registry, start, works, write } = await newClone(t);
  const fails = async (cause: RegExp): Promise<void> => {
    const { out, err, code } = await start().ended;
    assert.match(err, cause);
    assert.equal(out, "");
    assert.equal(code, 1);
  };
  write("registry/runtime/node", "#!/bin/sh\necho no libatomic.so >&2; exit 127");
  await fails(/does not run here \(no libatomic.so\).*install a newer Node/);
  write("registry/runtime/node", NODE);
  for (const [name, cause] of Object.entries({
    library: /404[^]*npm install failed/,
    runtime: /could not fetch the packaged Node.*install a newer Node/,
    binding: /could not fetch binding:/,
  })) {
    registry.refused = name;
    await fails(cause);
  }
  registry.refused = "";
  await works();
});

test("npm pack writes no tarball, and says what to run", OPTIONS, async (t) => {
  const { root, start } = await newClone(t);
  const { err, code } = await start("npm pack --no-ignore-scripts").ended;
  assert.match(err, /^skein: .*npm run package$/m);
  assert.notEqual(code, 0);
  assert.deepEqual(fs.globSync("*.tgz", { cwd: root }), []);
});
