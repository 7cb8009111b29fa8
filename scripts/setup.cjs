// The one script that must run on an old Node: it installs what the others need, Node itself
// included (docs/decisions/0001-node-from-the-registry.md), and returns at once when done before.
"use strict";
const { createHash } = require("node:crypto");
const {
  existsSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} = require("node:fs");
const { spawnSync } = require("node:child_process");
const path = require("node:path");

const ROOT = path.join(__dirname, "..");
const lock = path.join(ROOT, "package-lock.json");
/** Hash of the installed lock file. Written last, so that an interrupted install is repeated. */
const marker = path.join(ROOT, "node_modules", ".skein-installed");
const packagedNode = path.join(ROOT, "node_modules", ".bin", "node");
/** Oldest Node that runs our sources as they are; same as "engines" in package.json. */
const OLDEST_NODE = [24, 12];

const fingerprint = createHash("sha256").update(readFileSync(lock)).digest("hex");

function isInstalled() {
  return existsSync(marker) && readFileSync(marker, "utf8") === fingerprint;
}

function fail(message) {
  process.stderr.write(`skein: ${message}\n`);
  process.exit(1);
}

/**
 * Runs the calling npm with its own Node, because the install replaces the Node in node_modules.
 */
function install() {
  // Not "ci": it demands lock entries for binaries of platforms that a mirror may not carry.
  const args = ["install", "--no-save", "--no-audit", "--no-fund", "--loglevel=error"];
  const npm = process.env.npm_execpath;
  const stdio = ["ignore", 2, 2];
  if (!npm) return spawnSync("npm", args, { cwd: ROOT, stdio });
  const node = process.env.npm_node_execpath || process.execPath;
  return spawnSync(node, [npm, ...args], { cwd: ROOT, stdio });
}

function hasNewNode() {
  if (existsSync(packagedNode)) return true;
  const [major, minor] = process.versions.node.split(".").map(Number);
  return major > OLDEST_NODE[0] || (major === OLDEST_NODE[0] && minor >= OLDEST_NODE[1]);
}

if (process.platform === "win32") {
  fail('a clone needs Linux or macOS. On Windows, install WSL 2 ("wsl --install") and work there');
}

/** Builds the web console if it is missing, or older than its sources or the installed packages. */
function updateConsole() {
  const build = path.join(ROOT, "console", "build.ts");
  const sources = ["console/src", "src/programs/keyspace"].map((name) => path.join(ROOT, name));
  const changedMs = (file) => statSync(file, { throwIfNoEntry: false })?.mtimeMs ?? 0;
  const builtMs = changedMs(path.join(ROOT, "console", "dist", "index.html.gz"));
  const inputs = sources.flatMap((dir) =>
    readdirSync(dir, { recursive: true }).map((name) => path.join(dir, name)),
  );
  if ([marker, build, ...inputs].every((file) => changedMs(file) <= builtMs)) return;
  const node = existsSync(packagedNode) ? packagedNode : process.execPath;
  if (spawnSync(node, [build], { stdio: ["ignore", 2, 2] }).status !== 0) {
    process.stderr.write("skein: the web console could not be built; starting without it\n");
  }
}

if (!isInstalled()) {
  process.stderr.write("skein: installing what it needs, once (some seconds) ...\n");
  if (install().status !== 0) {
    fail("npm install failed; see the lines above, then run the command again");
  }
  // It needs a recent glibc and libatomic. If it cannot run, it must not hide the system's Node.
  if (spawnSync(packagedNode, ["--version"]).status !== 0) rmSync(packagedNode, { force: true });
  writeFileSync(marker, fingerprint);
}
if (!hasNewNode()) {
  fail(
    `Node ${OLDEST_NODE.join(".")} or newer is needed, this is ${process.versions.node}, and ` +
      `no packaged one runs on this ${process.platform}-${process.arch} system; install a newer Node`,
  );
}
if (process.argv.includes("--console")) updateConsole();
