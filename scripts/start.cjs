#!/usr/bin/env node
// Replaces this process (exec) with the server, under tuned Node options. The figures are in
// docs/decisions/0008-one-process-and-its-memory.md.
"use strict";
const { spawnSync } = require("node:child_process");
const os = require("node:os");
const path = require("node:path");

const root = path.join(__dirname, "..");

// `npm start` installs a newer Node. Run directly, an old Node would only print "bad option".
if (parseInt(process.versions.node, 10) < 24) {
  process.stderr.write(`skein: Node ${process.versions.node} is too old; use "npm start"\n`);
  process.exit(1);
}

/**
 * The memory limit in MiB: `--memory-limit`, or else the cgroup's or the machine's. V8 needs it
 * before the server parses its flags, and the server reports a malformed value.
 */
function memoryLimitMib() {
  const flags = [...process.argv.join("\0").matchAll(/\0--?memory-limit[=\0]([^\0]*)/g)];
  const text = flags.at(-1)?.[1] ?? process.env.ETCD_MEMORY_LIMIT ?? "";
  const [, amount, unit = " ", binary] =
    /^([\d.]+)(?:([KMGT])(I)?)?B?$/.exec(text.toUpperCase()) ?? [];
  const bytes = Number(amount) * (binary ? 1024 : 1000) ** " KMGT".indexOf(unit);
  return (bytes || Math.min(process.constrainedMemory() || Infinity, os.totalmem())) / 2 ** 20;
}

const LIMIT_MIB = memoryLimitMib();
/** Below the advised minimum (docs/memory.md), staying alive matters more than speed. */
const IS_TIGHT = LIMIT_MIB < 256;
/** Below 512 MiB, a smaller heap is worth the more frequent collections. */
const SEMI_SPACE_MIB = IS_TIGHT ? 1 : LIMIT_MIB < 512 ? 4 : 16;

const HEAP = [
  // Start with a large heap: each step of growth under load costs a full collection.
  `--initial-old-space-size=${4 * SEMI_SPACE_MIB}`,
  `--min-semi-space-size=${SEMI_SPACE_MIB}`,
  // Under load V8 would double it, and there are two such spaces.
  `--max-semi-space-size=${SEMI_SPACE_MIB}`,
  // Buffers count against the heap's limit. Without this V8 has a second limit for them, 64 MiB
  // after the last collection: beyond it each new buffer starts a full collection, five a second.
  "--external-memory-accounted-in-global-limit",
  // Node 24, with V8 13, does not know this one, and would not start.
  ...(parseInt(process.versions.v8, 10) >= 14 ? ["--external-memory-max-growing-factor=1.15"] : []),
  // Its pause is 40 ms, at a moment of V8's choice; an idle server collects by itself, in 20.
  "--no-memory-reducer",
  // Grow the heap slowly, and skip the mid-tier compiler, which takes 18 MiB under load.
  ...(IS_TIGHT ? ["--optimize-for-size", "--no-maglev"] : []),
];

/**
 * Threads on which V8 compiles and marks. Node starts four however few cores there are; when all
 * have work, as after a change of the cluster, requests get a fifth of a single core.
 */
const HELPERS = `--v8-pool-size=${Math.max(1, Math.min(4, os.availableParallelism() - 1))}`;

/** Settings that must be in the environment at process start. The user's values take precedence. */
const env = {
  // glibc gives blocks of this size and more back when they are freed. By default it keeps what is
  // smaller than the largest one that was ever freed: 100 MiB after a load of large batches.
  MALLOC_MMAP_THRESHOLD_: String(128 * 1024),
  // With cached modules, a start skips compilation and type stripping. Only the user who installed
  // Skein can write there; Node runs without the cache if it cannot write.
  NODE_COMPILE_CACHE: path.join(root, "node_modules", ".cache", "skein"),
  ...process.env,
};
/** Covers the time before the program has installed its own SIGUSR1 listener. */
const NO_DEBUGGER = "--disable-sigusr1";
const MODULES = `--require=${path.join(__dirname, "own-modules.cjs")}`;

/**
 * Replaces this process with the program in `file`, a path below the root, with the arguments of
 * this process.
 */
function start(file) {
  const main = path.join(root, file);
  const args = [
    ...HEAP,
    HELPERS,
    NO_DEBUGGER,
    MODULES,
    ...process.execArgv,
    main,
    ...process.argv.slice(2),
  ];
  if (process.platform === "win32" || process.execve === undefined) {
    process.exitCode = spawnSync(process.execPath, args, { env, stdio: "inherit" }).status ?? 1;
  } else {
    process.execve(process.execPath, [process.execPath, ...args], env);
  }
}

module.exports = { start };
if (require.main === module) start("src/cli/server/main.ts");
