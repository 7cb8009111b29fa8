// `node compile.cjs PACKAGE` writes the folder `compiled` of an unpacked package, for this Node.
//
// V8 compiles a function at its first call. So this script starts a member and probes it, and the
// loader saves the code of those processes. It needs no other file of the clone.
"use strict";
const { execFileSync, spawn } = require("node:child_process");
const { once } = require("node:events");
const fs = require("node:fs");
const { tmpdir } = require("node:os");
const path = require("node:path");

/** One limit for each set of options that `heapOptions` in launch.cjs chooses. */
const MEMORY_LIMITS = ["192MiB", "256MiB", "512MiB"];
const PROBES = ["endpoint health", "put key value", "get key"];
/** Ends a build that hangs. An emulated processor needs some tens of seconds for a start. */
const TIMEOUT_SECONDS = 300;
/** A socket in the working directory needs no network and no free port. */
const CLIENT_URL = "unix://client:0";
const ROOT = path.resolve(process.argv[2]);
/** Lets the loader write to `compiled`. */
const ENV = { SKEIN_PRECOMPILE: "1" };

async function train(memoryLimit) {
  const cwd = fs.mkdtempSync(path.join(tmpdir(), "skein-compile-"));
  const options = { cwd, env: ENV, stdio: ["ignore", "pipe", 2], timeout: TIMEOUT_SECONDS * 1000 };
  const flags = [
    `--memory-limit=${memoryLimit}`,
    `--listen-client-urls=${CLIENT_URL}`,
    "--listen-peer-urls=unix://peer:0",
    "--log-outputs=stdout",
  ];
  const member = spawn(process.execPath, [`${ROOT}/dist/skein.cjs`, ...flags], options);
  const exited = once(member, "exit");
  try {
    let log = "";
    for await (const text of member.stdout.iterator({ destroyOnReturn: false })) {
      log += text;
      if (log.includes("ready to serve client requests")) break;
    }
    if (member.stdout.readableEnded) throw new Error(`the member has not started:\n${log}`);
    const connection = [`--endpoints=${CLIENT_URL}`, `--command-timeout=${TIMEOUT_SECONDS}s`];
    for (const probe of PROBES) {
      const args = [`${ROOT}/dist/skeinctl.cjs`, ...connection, ...probe.split(" ")];
      execFileSync(process.execPath, args, options);
    }
  } finally {
    member.kill("SIGKILL");
    await exited;
    fs.rmSync(cwd, { recursive: true });
  }
}

async function main() {
  fs.rmSync(`${ROOT}/compiled`, { recursive: true, force: true });
  fs.mkdirSync(`${ROOT}/compiled`, { mode: 0o755 });
  for (const limit of MEMORY_LIMITS) await train(limit);
  // The tools' other commands get the top level of each file. `code-of-*` is for a user's bundler.
  const all = `require("./loader.cjs");
    for (const name of fs.globSync("*.cjs", { exclude: ["code-of-*"] })) skeinLoader.compile(name);`;
  const options = { cwd: `${ROOT}/dist`, env: ENV, stdio: "inherit" };
  execFileSync(process.execPath, ["-e", all], options);
}

void main();
