// `node compile.cjs PACKAGE` writes the folder `compiled` of an unpacked package, for this Node.
//
// V8 compiles a function at its first call. So this script starts a member and probes it, and is
// itself preloaded into those processes to save their code. It needs no other file of the clone.
"use strict";
const { execFileSync, spawn } = require("node:child_process");
const { once } = require("node:events");
const fs = require("node:fs");
const { tmpdir } = require("node:os");
const path = require("node:path");

/** One limit for each set of options that `heapOptions` in launch.cjs chooses. */
const MEMORY_LIMITS = ["192MiB", "256MiB", "512MiB"];
const PROBES = [
  ["endpoint", "health"],
  ["get", "key"],
];
/** Ends a build that hangs. An emulated processor needs some tens of seconds for a start. */
const TIMEOUT_SECONDS = 300;
/** A socket in the working directory needs no network and no free port. */
const CLIENT_URL = "unix://client:0";
const IS_TOOL = path.basename(process.argv[1]) === "skeinctl.cjs";
const SAVED = "saved the compiled code\n";

/** Saves the code of the loaded files. For the other commands of the tools, it adds all others. */
function save() {
  const { codeFolder, compile, loaded } = globalThis.skeinLoader;
  const dist = path.dirname(process.argv[1]);
  const folder = path.join(dist, "..", codeFolder);
  fs.mkdirSync(folder, { recursive: true, mode: 0o755 });
  // The files `code-of-*` are only for a user's bundler.
  const all = fs.readdirSync(dist).filter((name) => /^(?!code-of-).*\.cjs$/.test(name));
  for (const name of IS_TOOL ? all : loaded.keys()) {
    const code = (loaded.get(name)?.script ?? compile(name)).createCachedData();
    fs.writeFileSync(path.join(folder, `${name}.bin`), code, { mode: 0o644 });
  }
  fs.writeSync(1, SAVED);
}

function saveBefore(owner, method) {
  const original = owner[method];
  owner[method] = (...args) => {
    owner[method] = original;
    save();
    return original(...args);
  };
}

function record() {
  if (IS_TOOL) {
    // skeinctl ends with one of these two calls.
    saveBefore(process, "exit");
    saveBefore(require("node:module"), "flushCompileCache");
  } else {
    // A member changes V8's options when it is ready. The next start would reject later code.
    saveBefore(require("node:v8"), "setFlagsFromString");
  }
}

async function train(root, memoryLimit, probes) {
  const cwd = fs.mkdtempSync(path.join(tmpdir(), "skein-compile-"));
  const options = { cwd, env: {}, stdio: ["ignore", "pipe", 2], timeout: TIMEOUT_SECONDS * 1000 };
  const recorded = (program) => ["--require", __filename, path.join(root, "dist", program)];
  const flags = [
    `--memory-limit=${memoryLimit}`,
    `--listen-client-urls=${CLIENT_URL}`,
    "--listen-peer-urls=unix://peer:0",
    "--log-level=error",
  ];
  const member = spawn(process.execPath, [...recorded("skein.cjs"), ...flags], options);
  const exited = once(member, "exit");
  try {
    const [output] = await Promise.race([once(member.stdout, "data"), exited]);
    if (String(output) !== SAVED) throw new Error("the member has not saved its compiled code");
    const connection = [`--endpoints=${CLIENT_URL}`, `--command-timeout=${TIMEOUT_SECONDS}s`];
    for (const probe of probes) {
      execFileSync(
        process.execPath,
        [...recorded("skeinctl.cjs"), ...connection, ...probe],
        options,
      );
    }
  } finally {
    member.kill("SIGKILL");
    await exited;
    fs.rmSync(cwd, { recursive: true });
  }
}

async function main(root) {
  // V8 would accept the code of an earlier file that has the same length.
  fs.rmSync(path.join(root, "compiled"), { recursive: true, force: true });
  fs.mkdirSync(path.join(root, "compiled"), { mode: 0o755 });
  for (const [at, limit] of MEMORY_LIMITS.entries())
    await train(root, limit, at === 0 ? PROBES : []);
}

if (require.main === module) void main(path.resolve(process.argv[2]));
else record();
