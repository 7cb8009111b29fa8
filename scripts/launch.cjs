// Starts the programs, in a clone, in the package and in the single executable. It must load on an
// old Node, to say that it is too old. The reasons for this launcher are in
// docs/design/process.md.
"use strict";
// Without a listener, this signal opens Node's debugger to every local user.
process.on("SIGUSR1", () => {});
const fs = require("node:fs");
const path = require("node:path");

const ROOT = path.join(__dirname, "..");
/** Covers the time before the program has installed its own SIGUSR1 listener. */
const NO_DEBUGGER = "--disable-sigusr1";
/** The version of V8 that CI runs, that of Node 26. It knows all our options. */
const TESTED_V8 = "14.6.";
/** The oldest Node that runs the programs, as in `engines` of package.json. */
const OLDEST_NODE = "26.10";

function fail(message) {
  process.stderr.write(`${message}\n`);
  process.exit(1);
}

/** Ends the process if Node is too old for `program`. */
function requireNode(program) {
  const { node } = process.versions;
  const [major, minor] = node.split(".");
  const [oldestMajor, oldestMinor] = OLDEST_NODE.split(".");
  if ((major - oldestMajor || minor - oldestMinor) >= 0) return;
  fail(
    `${program}: needs Node ${OLDEST_NODE} or newer, and this is ${node}. Install a newer Node.`,
  );
}

/**
 * Makes the folder `dir`, and returns its real path. Returns nothing if a user other than this one
 * and root can change what is in it, as after `HOME=/tmp`, or after `sudo` has kept a user's HOME.
 */
function privateFolder(dir) {
  if (process.platform === "win32") return dir;
  const isPrivate = (folder) => {
    const { uid, mode } = fs.lstatSync(folder);
    const parent = path.dirname(folder);
    const isOwn = (uid === 0 || uid === process.geteuid()) && (mode & 0o022) === 0;
    return isOwn && (parent === folder || isPrivate(parent));
  };
  try {
    let existing = path.resolve(dir);
    while (!fs.existsSync(existing)) existing = path.dirname(existing);
    const real = fs.realpathSync(existing);
    if (!isPrivate(real)) return undefined;
    const folder = path.join(real, path.relative(existing, dir));
    fs.mkdirSync(folder, { recursive: true, mode: 0o700 });
    return folder;
  } catch {
    return undefined;
  }
}

/** Makes the folder `dir`, and returns it if this user can write there. */
function writableFolder(dir) {
  try {
    fs.mkdirSync(dir, { recursive: true, mode: 0o755 });
    fs.accessSync(dir, fs.constants.W_OK);
    return dir;
  } catch {
    return undefined;
  }
}

/**
 * The folder that keeps compiled code for the next start, if any. Node's default folder is in /tmp,
 * where another user could plant code. A user who can write below `ROOT` can change the program
 * anyway.
 */
function cacheFolder() {
  const { NODE_COMPILE_CACHE, XDG_CACHE_HOME, LOCALAPPDATA, HOME } = process.env;
  if (process.env.NODE_DISABLE_COMPILE_CACHE) return undefined;
  if (NODE_COMPILE_CACHE) return writableFolder(path.resolve(NODE_COMPILE_CACHE));
  const userCache = XDG_CACHE_HOME || LOCALAPPDATA || (HOME && path.join(HOME, ".cache"));
  return (
    writableFolder(path.join(ROOT, "node_modules", ".cache", "skein")) ??
    (userCache ? writableFolder(privateFolder(path.join(userCache, "skein"))) : undefined)
  );
}

/** For the sources of a clone, which Node loads itself. */
function enableCompileCache() {
  const folder = cacheFolder();
  if (folder) require("node:module").enableCompileCache(folder);
}

/** Runs a file of the package's `dist`, and returns its exports. */
function loadProgram(name) {
  if (!("skeinLoader" in globalThis)) require("./loader.cjs");
  return globalThis.skeinLoader.load(name);
}

/**
 * The memory limit in MiB: `--memory-limit`, or else the cgroup's or the machine's. V8 needs it
 * before the server parses its flags, and the server reports a malformed value.
 */
function memoryLimitMib() {
  const flags = [...process.argv.join("\0").matchAll(/\0--?memory-limit[=\0]([^\0]*)/g)];
  const text = flags.at(-1)?.[1] ?? process.env.ETCD_MEMORY_LIMIT ?? "";
  const [, amount, unit = " ", binary] =
    /^([\d.]+) ?(?:([KMGT])(I)?)?B?$/.exec(text.toUpperCase()) ?? [];
  const bytes = Number(amount) * (binary ? 1024 : 1000) ** " KMGT".indexOf(unit);
  return (
    (bytes || Math.min(process.constrainedMemory() || Infinity, require("node:os").totalmem())) /
    2 ** 20
  );
}

/** Each set of options needs its own compiled code; see scripts/package/compile.cjs. */
function heapOptions() {
  const limitMib = memoryLimitMib();
  // Below the advised minimum (docs/guides/tuning.md#memory), staying alive matters more than
  // speed.
  const isTight = limitMib < 256;
  // Below 512 MiB, a smaller heap is worth the more frequent collections.
  const semiSpaceMib = isTight ? 1 : limitMib < 512 ? 4 : 16;
  return [
    // Start with a large heap: each step of growth under load costs a full collection.
    `--initial-old-space-size=${4 * semiSpaceMib}`,
    // Under load V8 would double it, and there are two such spaces.
    `--max-semi-space-size=${semiSpaceMib}`,
    // Buffers count against the heap's limit. Without this V8 has a second limit for them, 64 MiB
    // after the last collection: beyond it each new buffer starts a full collection, five a second.
    // Such a collection inside a method of Buffer can also abort the process
    // (docs/design/process.md#garbage-collection).
    "--external-memory-accounted-in-global-limit",
    "--external-memory-max-growing-factor=1.15",
    // This is V8's default. The server changes the factor later, if it finds the option here.
    "--semi-space-growth-factor=2",
    // While the young generation is small, V8 would take requests in flight for long-lived objects.
    "--no-allocation-site-pretenuring",
    // Its pause is 40 ms, at a moment of V8's choice; garbage-collection.ts chooses the moments.
    "--no-memory-reducer",
    // Grow the heap slowly, and skip the mid-tier compiler, which takes 18 MiB under load.
    ...(isTight ? ["--optimize-for-size", "--no-maglev"] : []),
    // Otherwise V8 lets the heap grow to four times its live size, which sets the peak of a flood.
    ...(isTight ? [] : ["--heap-growing-percent=50"]),
  ];
}

/**
 * Those of V8's `options` that this Node knows: it would not start with any other. A version of V8
 * that is not tested gets them on trial, which takes about 10 ms.
 */
function knownToV8(options, argumentsFor) {
  if (process.versions.v8.startsWith(TESTED_V8)) return options;
  const args = [...argumentsFor([...options, "--version"]), "--version"];
  const { stderr } = require("node:child_process").spawnSync(process.execPath, args);
  return options.filter((option) => !String(stderr).includes(option));
}

/** True in the Node that `execServer` has started, and in the trial of `knownToV8`. */
function hasServerOptions() {
  return process.execArgv.some((option) => option.startsWith("--initial-old-space-size="));
}

/**
 * Threads on which V8 compiles and marks. Node starts four however few cores there are; when all
 * have work, as after a change of the cluster, requests get a fifth of a single core.
 */
function helpersOption() {
  const cores = require("node:os").availableParallelism();
  return `--v8-pool-size=${Math.max(1, Math.min(4, cores - 1))}`;
}

/**
 * Ends process 1 of a container if it has got SIGINT or SIGTERM, which the next Node could not find
 * out. `endIfSignalled` in src/cli/common/process-one.ts explains the check.
 */
function endIfSignalled() {
  if (process.pid !== 1 || !fs.existsSync("/proc/self/status")) return;
  const status = fs.readFileSync("/proc/self/status", "latin1");
  const handled = parseInt(/^SigCgt:\s*\w*(\w{4})$/m.exec(status)?.[1] ?? "0", 16);
  const { SIGINT, SIGTERM } = require("node:os").constants.signals;
  const missing = [SIGINT, SIGTERM].filter((signal) => (handled & (1 << (signal - 1))) === 0);
  if (missing.length === 1) process.exit(128 + missing[0]);
}

/**
 * Stands in for exec on Windows: runs a program, and exits as it does. Ctrl-C reaches all processes
 * of the console by itself. If this process is killed, libuv's job object kills the program.
 */
function runInPlace(program, args, env) {
  for (const signal of ["SIGINT", "SIGBREAK", "SIGHUP"]) process.on(signal, () => {});
  const { spawnSync } = require("node:child_process");
  const { status, error } = spawnSync(program, args, { env, stdio: "inherit" });
  if (error !== undefined) fail(`skein: cannot start ${program}: ${error.message}`);
  process.exit(status ?? 1);
}

/** The descriptors above 2 that are files, or pipes whose other end is in another process. */
function inheritedDescriptors() {
  const targets = new Map();
  for (const name of fs.readdirSync("/proc/self/fd")) {
    try {
      targets.set(Number(name), fs.readlinkSync(`/proc/self/fd/${name}`));
    } catch {
      // This was the descriptor of the listing.
    }
  }
  // The mode of the link tells which end of a pipe a descriptor is. Node has both ends of its own.
  const endsOf = (target) =>
    [...targets]
      .filter(([, each]) => each === target)
      .map(([fd]) => fs.lstatSync(`/proc/self/fd/${fd}`).mode);
  const isForeignPipe = (target) =>
    target.startsWith("pipe:") && new Set(endsOf(target)).size === 1;
  return [...targets]
    .filter(([fd, target]) => fd > 2 && (target.startsWith("/") || isForeignPipe(target)))
    .map(([fd]) => fd);
}

/**
 * Lets inherited descriptors survive the exec, because one may hold the lock of flock(1). Node has
 * marked them close-on-exec at its start. Only `node:ffi` can undo that.
 */
function keepDescriptors() {
  const F_SETFD = 2;
  try {
    const descriptors = inheritedDescriptors();
    if (descriptors.length === 0) return;
    // The warning about the experimental module is still queued at the exec.
    const { functions } = process.getBuiltinModule("node:ffi").dlopen(null, {
      fcntl: { arguments: ["i32", "i32", "i32"], return: "i32" },
    });
    for (const fd of descriptors) functions.fcntl(fd, F_SETFD, 0);
  } catch {
    // This system has no /proc, or this Node was built without `node:ffi`.
  }
}

/** Replaces this process with Node. The first of `args` is the name of the new process. */
function execNode(args, env = process.env) {
  endIfSignalled();
  if (process.platform === "win32") runInPlace(process.execPath, args.slice(1), env);
  keepDescriptors();
  process.execve(process.execPath, args, env);
}

/**
 * Replaces this process (exec) with a Node that is tuned for the server. V8 takes the sizes of its
 * heap, and glibc those of malloc, only at the start of a process.
 * @param argumentsFor Given Node's options, returns all that precedes the user's arguments.
 */
function execServer(argumentsFor) {
  requireNode("skein");
  const env = {
    // glibc gives blocks of this size and more back when they are freed. By default it keeps what
    // is smaller than the largest one that was ever freed: 100 MiB after a load of large batches.
    MALLOC_MMAP_THRESHOLD_: String(128 * 1024),
    ...process.env,
  };
  const heap = knownToV8(heapOptions(), argumentsFor);
  const options = [...heap, helpersOption(), NO_DEBUGGER, ...process.execArgv];
  // The server answers to the name `etcd` if it was started under it.
  const asEtcd = [process.argv0, process.argv[1]].find((file) => /(^|\/)etcd$/.test(file));
  const args = [asEtcd ?? process.execPath, ...argumentsFor(options), ...process.argv.slice(2)];
  execNode(args, env);
}

module.exports = {
  cacheFolder,
  enableCompileCache,
  execNode,
  execServer,
  fail,
  hasServerOptions,
  loadProgram,
  requireNode,
  runInPlace,
};
