// Prepares a clone for its first command. This is no `pre` hook, because npm skips those for a user
// who has set `ignore-scripts`. See docs/design/process.md#packaging.
"use strict";
const { spawnSync } = require("node:child_process");
const fs = require("node:fs");
const path = require("node:path");
const { fail, requireNode, runInPlace } = require("./launch.cjs");

const ROOT = path.join(__dirname, "..");
/** npm writes this file when it has unpacked all packages. */
const INSTALLED = path.join(ROOT, "node_modules", ".package-lock.json");
/** These override the settings of a user, or of the calling npm, that would change the result. */
const NPM_FLAGS =
  "--no-save --ignore-scripts --include=dev --include=optional --bin-links --package-lock " +
  "--no-global --no-dry-run --install-strategy=hoisted --no-audit --no-fund --loglevel=error";
const TO_STDERR = ["ignore", 2, 2];

const readJson = (...names) => JSON.parse(fs.readFileSync(path.join(ROOT, ...names), "utf8"));

function hasPackage([folder, { version, optional }]) {
  if (!fs.existsSync(path.join(ROOT, folder, "package.json"))) return optional === true;
  return readJson(folder, "package.json").version === version;
}

function isInstalled() {
  const { packages } = readJson("package-lock.json");
  delete packages[""];
  return fs.existsSync(INSTALLED) && Object.entries(packages).every(hasPackage);
}

function install() {
  process.stderr.write("skein: installing the dependencies ...\n");
  // Only `ci` repairs an interrupted install, but `install` updates a complete one much faster.
  const command = fs.existsSync(INSTALLED) ? "install" : "ci";
  fs.rmSync(INSTALLED, { force: true });
  // npm would load code from a cache in /tmp, which another user can prepare.
  const env = { ...process.env, NODE_DISABLE_COMPILE_CACHE: "1" };
  // On Windows npm is a batch file, which only a shell can run.
  const options = { cwd: ROOT, env, shell: true, stdio: TO_STDERR };
  if (spawnSync(`npm ${command} ${NPM_FLAGS}`, options).status !== 0) {
    fail(`skein: npm ${command} failed; see the lines above, then run the command again`);
  }
  // npm has removed a Node that was in node_modules.
  if (!fs.existsSync(process.execPath)) runInPlace("node", process.argv.slice(1), process.env);
}

/** npm sends SIGTERM only to its shell, and Debian's shell then ends without passing it on. */
function endWithShellOfNpm() {
  const [, script = ""] = process.env.npm_lifecycle_script?.split(" ") ?? [];
  if (path.join(ROOT, script) !== process.argv[1]) return;
  const PR_SET_PDEATHSIG = 1;
  const SIGTERM = 15n;
  require("../src/platform/node/libc.ts").callLibc("prctl", PR_SET_PDEATHSIG, SIGTERM);
}

/** Checks Node, and installs the dependencies if they differ from the lock file. */
function setUp(program) {
  requireNode(program);
  if (!isInstalled()) install();
  endWithShellOfNpm();
}

/** Builds the web console if it is missing, or older than its sources or the installed packages. */
function updateConsole() {
  const build = path.join(ROOT, "console", "build.ts");
  const shared = ["src/doctor", "src/kubernetes", "src/remote-store", "src/undo"];
  const sources = ["console/src", ...shared].map((name) => path.join(ROOT, name));
  const changedMs = (file) => fs.statSync(file, { throwIfNoEntry: false })?.mtimeMs ?? 0;
  const builtMs = changedMs(path.join(ROOT, "console", "dist", "index.html.gz"));
  const inputs = sources.flatMap((dir) =>
    fs.readdirSync(dir, { recursive: true }).map((name) => path.join(dir, name)),
  );
  if ([INSTALLED, build, ...inputs].every((file) => changedMs(file) <= builtMs)) return;
  const args = ["--disable-sigusr1", build];
  if (spawnSync(process.execPath, args, { stdio: TO_STDERR }).status !== 0) {
    process.stderr.write("skein: the web console could not be built; starting without it\n");
  }
}

module.exports = { setUp, updateConsole };
