// Lets one command at a time change a clone. Node has no file locks before the install. So each
// process writes a file with its identity, and has the lock if it then finds no file of another
// running process. Of two processes, the later one always finds the file of the earlier one.
// A process holds the lock until it ends, so no crash can leave the clone locked.
//
// Windows does not tell when a process has started. There, the lock is a named pipe.
"use strict";
const { spawnSync } = require("node:child_process");
const { createHash } = require("node:crypto");
const { once } = require("node:events");
const { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } = require("node:fs");
const path = require("node:path");
const { setTimeout: sleep } = require("node:timers/promises");

const FOLDER = path.join(__dirname, "..", ".cache", "setup-lock");
/** The pause between attempts is random, so that two processes do not keep meeting. */
const PAUSE_MS_MAX = 400;
/** The index of `starttime` among the fields after the program's name; see proc_pid_stat(5). */
const START_TIME_FIELD = 19;

/** The id of a process with its start time, because ids are reused. Null if it has ended. */
function identityOf(pid) {
  if (process.platform !== "linux") {
    const { stdout } = spawnSync("/bin/ps", ["-o", "lstart=", "-p", String(pid)], { env: {} });
    const start = String(stdout).replaceAll(/\W/g, "");
    return start === "" ? null : `${pid}-${start}`;
  }
  try {
    const fields = readFileSync(`/proc/${pid}/stat`, "utf8").split(") ").at(-1).split(" ");
    return fields[0] === "Z" ? null : `${pid}-${fields[START_TIME_FIELD]}`;
  } catch {
    return null;
  }
}

/** Keeps the lock, which this process has, until the process `pid` has ended too. */
function shareLock(pid) {
  // There, a child ends with this process, and this process stays while the next program runs.
  if (process.platform === "win32") return;
  const identity = identityOf(pid);
  if (identity !== null) writeFileSync(path.join(FOLDER, identity), "");
}

async function takePipe(onWait) {
  const name = createHash("sha256").update(FOLDER.toLowerCase()).digest("hex");
  for (let hasWaited = false; ; hasWaited = true) {
    const server = require("node:net").createServer().listen(`\\\\.\\pipe\\skein-setup-${name}`);
    try {
      await once(server.unref(), "listening");
      return () => server.close();
    } catch (error) {
      if (error.code !== "EADDRINUSE") throw error;
    }
    if (!hasWaited) onWait("another command");
    await sleep(Math.random() * PAUSE_MS_MAX);
  }
}

/**
 * Waits for the lock. If it is taken, calls `onWait` once, with words for a process that has it.
 * Returns a function that releases the lock early, where this process does not end soon anyway.
 */
async function takeLock(onWait) {
  if (process.platform === "win32") return takePipe(onWait);
  const own = identityOf(process.pid);
  mkdirSync(FOLDER, { recursive: true });
  for (let hasWaited = false; ;) {
    shareLock(process.pid);
    const others = readdirSync(FOLDER).filter((name) => name !== own);
    if (others.length === 0) return () => {};
    const holder = others.find((name) => identityOf(parseInt(name, 10)) === name);
    // A process may have shared the lock just before it ended, so the folder is read again.
    for (const name of holder ? [own] : others) rmSync(path.join(FOLDER, name), { force: true });
    if (holder === undefined) continue;
    if (!hasWaited) onWait(`process ${parseInt(holder, 10)}`);
    hasWaited = true;
    await sleep(Math.random() * PAUSE_MS_MAX);
  }
}

module.exports = { identityOf, shareLock, takeLock };
