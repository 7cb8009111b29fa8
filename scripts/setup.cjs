// node setup.cjs NPM_PID [--console | --exclusive]
// Installs what the other scripts need, Node itself included, so it must run on an old Node
// (docs/decisions/0001-node-from-the-registry.md). `--console` also builds the web console.
// `--exclusive` keeps the clone's lock for the program that run.sh starts next.
"use strict";
const { spawn, spawnSync } = require("node:child_process");
const { createHash } = require("node:crypto");
const { once } = require("node:events");
const fs = require("node:fs");
const path = require("node:path");
const { identityOf, shareLock, takeLock } = require("./setup-lock.cjs");

const ROOT = path.join(__dirname, "..");
const MODULES = path.join(ROOT, "node_modules");
/** Hash of the installed lock file. Written last, so that an interrupted install is repeated. */
const MARKER = path.join(MODULES, ".skein-installed");
/** npm writes this file when it has unpacked all packages. */
const NPM_MARKER = path.join(MODULES, ".package-lock.json");
const IS_WINDOWS = process.platform === "win32";
const PACKAGED_NODE = IS_WINDOWS
  ? path.join(MODULES, `node-win-${process.arch}`, "bin", "node.exe")
  : path.join(MODULES, ".bin", "node");
const MANIFEST = path.join(ROOT, "package.json");
/** How soon the install ends after the command that started it was killed. */
const CALLER_CHECK_MS = 200;
/** Not "ci": it demands lock entries for binaries of platforms that a mirror may not carry. */
const INSTALL = ["install", "--no-save", "--no-audit", "--no-fund", "--loglevel=error"];
/** These override the settings of a user, or of the calling command, that would change the result. */
const INSTALL_SETTINGS = [
  "--ignore-scripts",
  "--include=dev",
  "--include=optional",
  "--bin-links",
  "--package-lock",
  "--no-dry-run",
  "--no-engine-strict",
  "--install-strategy=hoisted",
];

const lockText = fs.readFileSync(path.join(ROOT, "package-lock.json"), "utf8");
const { packages } = JSON.parse(lockText);
const fingerprint = createHash("sha256").update(lockText).digest("hex");

const say = (message) => process.stderr.write(`skein: ${message}\n`);
const remove = (file) => fs.rmSync(file, { recursive: true, force: true });
const isPresent = (folder) => fs.existsSync(path.join(ROOT, folder, "package.json"));
const isMarked = () => fs.existsSync(MARKER) && fs.readFileSync(MARKER, "utf8") === fingerprint;
const isForThisSystem = ({ os, cpu }) =>
  [os].flat().includes(process.platform) && [cpu].flat().includes(process.arch);

/** The libraries that should be installed and are not. npm skips an optional one in silence. */
function missingLibraries() {
  const withLibc = (folder, libc) => folder.replace(/-(gnu|musl)$/, libc);
  return Object.entries(packages)
    .filter(([, entry]) => !entry.bin?.node && (!entry.optional || isForThisSystem(entry)))
    .map(([folder]) => folder)
    .filter((folder) => !["-gnu", "-musl"].some((libc) => isPresent(withLibc(folder, libc))))
    .map((folder) => folder.split("node_modules/").at(-1));
}

/** Why the Node in node_modules cannot be used, or null if it runs. */
function packagedNodeProblem() {
  const { status, signal, stderr, error } = spawnSync(PACKAGED_NODE, ["--version"]);
  if (status === 0) return null;
  if (fs.existsSync(PACKAGED_NODE)) {
    const reason = error?.message ?? signal ?? String(stderr).trim();
    const needs = IS_WINDOWS ? "Windows 10" : "glibc and libatomic";
    return `The packaged Node, which needs ${needs}, does not run here (${reason})`;
  }
  return Object.values(packages).some((entry) => entry.bin?.node && isForThisSystem(entry))
    ? "npm could not fetch the packaged Node: check the network and the free disk space"
    : `No Node is packaged for ${process.platform}-${process.arch}`;
}

const oldestNode = () => JSON.parse(fs.readFileSync(MANIFEST, "utf8")).engines.node.slice(2);
const isOwnNodeNew = () =>
  process.versions.node.localeCompare(oldestNode(), "en", { numeric: true }) >= 0;

function isInstalled() {
  if (!isMarked() || missingLibraries().length > 0) return false;
  return fs.existsSync(PACKAGED_NODE) ? packagedNodeProblem() === null : isOwnNodeNew();
}

/** Whether `node` in this folder of the PATH is the packaged Node, which the install may replace. */
function hasPackagedNode(folder) {
  const node = path.join(folder, "node");
  return fs.existsSync(node) && fs.realpathSync(node).startsWith(MODULES + path.sep);
}

/** The Node that runs the clone's programs, once it is set up. */
const clonesNode = () => (fs.existsSync(PACKAGED_NODE) ? PACKAGED_NODE : process.execPath);

/** The command for npm. On Windows `npm` is a batch file, which takes the Node beside it. */
function npmCommand(firstFolders) {
  if (!IS_WINDOWS) return ["npm"];
  const besideNode = path.join(path.dirname(process.execPath), "node_modules/npm/bin/npm-cli.js");
  const { npm_execpath: caller = "" } = process.env;
  const node = firstFolders.length > 0 ? PACKAGED_NODE : process.execPath;
  return [node, caller.endsWith("npm-cli.js") ? caller : besideNode];
}

/** The Nodes of all systems share one link, which npm 10 removes when it skips one of them. */
function linkPackagedNode() {
  if (IS_WINDOWS || fs.existsSync(PACKAGED_NODE)) return;
  for (const [folder, entry] of Object.entries(packages)) {
    if (!entry.bin?.node || !isForThisSystem(entry) || !isPresent(folder)) continue;
    const links = path.dirname(PACKAGED_NODE);
    remove(PACKAGED_NODE);
    fs.mkdirSync(links, { recursive: true });
    fs.symlinkSync(path.relative(links, path.join(ROOT, folder, entry.bin.node)), PACKAGED_NODE);
  }
}

/** Runs npm, also if pnpm, Yarn or Bun has called us: they do not follow our lock file. */
async function runNpm(firstFolders) {
  const folders = process.env.PATH.split(path.delimiter).filter((each) => !hasPackagedNode(each));
  const env = { ...process.env, PATH: [...firstFolders, ...folders].join(path.delimiter) };
  // npm would load code from a cache in /tmp, which another user can prepare.
  env.NODE_DISABLE_COMPILE_CACHE = "1";
  const options = { cwd: ROOT, env, stdio: ["ignore", 2, 2] };
  remove(NPM_MARKER);
  const [program, ...args] = [...npmCommand(firstFolders), ...INSTALL, ...INSTALL_SETTINGS];
  const npm = spawn(program, args, options);
  // After any other signal, npm would go on until its downloads have ended.
  process.once("exit", () => npm.kill("SIGKILL"));
  shareLock(npm.pid);
  const [status, signal] = await once(npm, "exit").catch((error) => {
    throw new Error(`a clone is installed with npm, which must be on the PATH (${error.message})`);
  });
  if (signal !== null) throw new Error(`npm install was ended by ${signal}; run the command again`);
  if (status !== 0) {
    throw new Error("npm install failed; see the lines above, then run the command again");
  }
  linkPackagedNode();
}

/** Keeps the folder itself, which may be a mount point. */
function emptyModules() {
  if (!fs.lstatSync(MODULES, { throwIfNoEntry: false })?.isDirectory()) return remove(MODULES);
  remove(NPM_MARKER);
  for (const name of fs.readdirSync(MODULES)) remove(path.join(MODULES, name));
}

async function install() {
  say("installing what it needs, once (some seconds) ...");
  // npm takes a package for complete if it has a package.json, so it cannot repair a damaged one.
  const isDamaged = isMarked() || !fs.existsSync(NPM_MARKER) || packagedNodeProblem() !== null;
  remove(MARKER);
  if (isDamaged) emptyModules();
  await runNpm([]);
  const problem = packagedNodeProblem();
  if (problem !== null) {
    // It must not hide the system's Node.
    remove(PACKAGED_NODE);
    const versions = `Node ${oldestNode()} or newer is needed, and this is ${process.versions.node}`;
    if (!isOwnNodeNew()) throw new Error(`${versions}. ${problem}. Or install a newer Node`);
  } else if (missingLibraries().length > 0) {
    // On an old Node, npm leaves out the optional libraries that ask for a newer one.
    await runNpm([path.dirname(PACKAGED_NODE)]);
  }
  const missing = missingLibraries().join(", ");
  if (missing !== "") {
    throw new Error(`npm could not fetch ${missing}: check the network and the free disk space`);
  }
  fs.writeFileSync(MARKER, fingerprint);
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
  if ([MARKER, build, ...inputs].every((file) => changedMs(file) <= builtMs)) return;
  if (
    spawnSync(clonesNode(), ["--disable-sigusr1", build], { stdio: ["ignore", 2, 2] }).status !== 0
  ) {
    say("the web console could not be built; starting without it");
  }
}

function endWithCaller(npmPid) {
  const end = () => process.exit(1);
  for (const signal of ["SIGHUP", "SIGINT", "SIGTERM"]) process.on(signal, end);
  if (IS_WINDOWS) return;
  const caller = identityOf(npmPid);
  setInterval(() => identityOf(npmPid) === caller || end(), CALLER_CHECK_MS).unref();
}

/**
 * Sets the clone up, or ends the process with the reason why it cannot.
 * @param option `--console`, `--exclusive` or nothing.
 * @param onLock Called before this process waits for the clone's lock.
 */
async function setUp(option, onLock = () => {}) {
  try {
    if (option === "--exclusive" || !isInstalled()) {
      onLock();
      const release = await takeLock((who) =>
        say(`waiting for ${who}, which installs or builds here ...`),
      );
      if (!isInstalled()) await install();
      if (option === "--exclusive") shareLock(process.ppid);
      else release();
    }
    if (option === "--console") updateConsole();
  } catch (error) {
    say(error.message);
    process.exit(1);
  }
}

module.exports = { clonesNode, setUp };
if (require.main === module) {
  // Without a listener, this signal opens Node's debugger to every local user.
  process.on("SIGUSR1", () => {});
  const option = process.argv.find((word) => word.startsWith("--"));
  void setUp(option, () => endWithCaller(Number(process.argv[2]) || process.ppid));
}
