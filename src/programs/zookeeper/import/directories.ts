// Reads ZooKeeper's directories from the disk. It never changes them.

import {
  constants,
  existsSync,
  lstatSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  statSync,
} from "node:fs";
import path from "node:path";
import { type Warn, ZkImportError } from "./files.ts";
import { recover, type Recovered } from "./recover.ts";

/** ZooKeeper keeps its files in this folder of each directory. */
const FOLDER = "version-2";
/** `zkServer.sh start` writes this file beside that folder, and `zkServer.sh stop` removes it. */
const PID_FILE = "zookeeper_server.pid";
const STOP_FIRST = "Stop ZooKeeper first, or its later writes will be missing";

/**
 * Recovers the state of a stopped server. Each directory may also be its folder `version-2`.
 * @throws ZkImportError, also if a log is open for writing, or a file changes meanwhile.
 */
export function readDirectories(dataDir: string, logDir: string, warn: Warn): Recovered {
  const before = [dataDir, logDir].map(listing);
  const [snapshots, logs] = before.map((files) => Object.keys(files));
  checkNoWriter(logs);
  const pidFile = path.join(dataDir, path.basename(dataDir) === FOLDER ? ".." : "", PID_FILE);
  if (existsSync(pidFile)) warn(`${pidFile} exists, so the server may still run. ${STOP_FIRST}`);
  const recovered = recover({ snapshots, logs, read: (file) => readFileSync(file) }, warn);
  if (JSON.stringify([dataDir, logDir].map(listing)) !== JSON.stringify(before))
    throw new ZkImportError(`the files changed while they were read. ${STOP_FIRST}`);
  return recovered;
}

/** ZooKeeper takes no lock, but keeps its newest log open. Linux shows that in `/proc`. */
function checkNoWriter(files: readonly string[]): void {
  const byName = new Map(files.map((file) => [path.basename(file), file]));
  const numbersIn = (dir: string) => ifVisible(() => readdirSync(dir).filter(Number)) ?? [];
  for (const pid of numbersIn("/proc")) {
    for (const descriptor of numbersIn(`/proc/${pid}/fd`)) {
      const link = `/proc/${pid}/fd/${descriptor}`;
      // In a container, the same file has another directory.
      const name = path.basename(ifVisible(() => readlinkSync(link)) ?? "");
      const file = name.startsWith("log.") && byName.get(name);
      if (file && ifVisible(() => writesTo(link, file)))
        throw new ZkImportError(`process ${pid} is writing ${file}. ${STOP_FIRST}`);
    }
  }
}

function writesTo(link: string, file: string): boolean {
  const [open, own] = [link, file].map((each) => statSync(each, { bigint: true }));
  const isWritable = (lstatSync(link).mode & constants.S_IWUSR) !== 0;
  return isWritable && open.dev === own.dev && open.ino === own.ino;
}

/** Null if the process has ended or belongs to another user, or if the system has no `/proc`. */
function ifVisible<T>(read: () => T): T | null {
  try {
    return read();
  } catch {
    return null;
  }
}

/** The time of the last change of each file. */
function listing(dir: string): Record<string, number> {
  const folder = existsSync(path.join(dir, FOLDER)) ? path.join(dir, FOLDER) : dir;
  try {
    const files = readdirSync(folder).map((name) => path.join(folder, name));
    return Object.fromEntries(files.map((file) => [file, statSync(file).mtimeMs]));
  } catch (error) {
    throw new ZkImportError(`cannot read the directory ${dir}: ${(error as Error).message}`);
  }
}
