// Reads ZooKeeper's directories from the disk. It never changes them.

import { existsSync, readdirSync, readFileSync, statSync } from "node:fs";
import path from "node:path";
import { ZkImportError } from "./files.ts";
import { recover, type Recovered } from "./recover.ts";

/** ZooKeeper keeps its files in this folder of each directory. */
const FOLDER = "version-2";

/**
 * Recovers the state of a stopped server. Each directory may also be its folder `version-2`.
 * @throws ZkImportError, also if a file changes meanwhile.
 */
export function readDirectories(
  dataDir: string,
  logDir: string,
  warn: (text: string) => void,
): Recovered {
  const before = [dataDir, logDir].map(listing);
  const [snapshots, logs] = before.map((files) => Object.keys(files));
  const recovered = recover({ snapshots, logs, read: (file) => readFileSync(file) }, warn);
  if (JSON.stringify([dataDir, logDir].map(listing)) !== JSON.stringify(before))
    throw new ZkImportError("the files changed while they were read. Stop ZooKeeper first");
  return recovered;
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
