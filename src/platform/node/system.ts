// What differs between Linux and the systems on which Skein runs for development, tests and rescue.
// The rest of Skein asks this file for a capability, and never for the name of the system.

import { isAbsolute, relative, resolve } from "node:path";
import type { Shell } from "../../base/terminal/shell.ts";
import type { Logger } from "../logger.ts";

/** Only files of `platform/node` may ask. */
export const IS_WINDOWS = process.platform === "win32";

/** Whether a process can be frozen, or asked to stop. On Windows every signal kills it at once. */
export const HAS_SIGNALS = !IS_WINDOWS;
/** Whether `/bin/sh` exists. Without it, Node kills its child processes when it ends. */
export const HAS_SHELL = !IS_WINDOWS;
/** The shell for which a program writes the commands that it suggests. */
export const USER_SHELL: Shell = IS_WINDOWS ? "cmd" : "sh";
/** Whether the mode 0600 keeps other users from reading a file. */
export const HAS_FILE_MODES = !IS_WINDOWS;

/** What a program tells the user once, if it writes secrets on a system without file modes. */
export const FILE_MODES_WARNING =
  "Windows ignores file modes, so everyone who may read a folder can read the files that Skein " +
  "creates in it. Keep data, keys and snapshots in a folder of your own.";

const LIMITS_OF_WINDOWS = [
  "Windows does not sync every directory.",
  "The size and the cost of a TLS handshake are not bounded.",
  FILE_MODES_WARNING,
];

/** Logs what a member on this system lacks beside one on Linux. Call it once, at the start. */
export function warnOfSystem(logger: Logger): void {
  if (process.platform === "linux") return;
  const untested = "Durability in a power cut is tested only on Linux.";
  logger.log("warn", "this system is for development and tests; use Linux in production", {
    limits: [untested, ...(IS_WINDOWS ? LIMITS_OF_WINDOWS : [])].join(" "),
  });
}

/**
 * `path` with the separator that the rest of Skein splits paths at. Windows accepts both. Elsewhere
 * a backslash is a character of a name, and stays.
 */
export function withSlashes(path: string): string {
  return IS_WINDOWS ? path.replaceAll("\\", "/") : path;
}

/** The absolute form of `path`, with slashes. */
export function absolutePath(path: string): string {
  return withSlashes(resolve(path));
}

/**
 * The form of `path` that a program keeps while it runs. A relative path into the working directory
 * stays relative, so that it still names the same place after that directory was renamed. Any other
 * path becomes absolute, so that it still does after that directory was removed.
 */
export function lastingPath(path: string): string {
  if (IS_WINDOWS || isAbsolute(path) || !isInside(path, ".")) return absolutePath(path);
  const way = relative(".", path);
  return way === "" ? "." : `./${way}`;
}

/** Whether `path` is `dir` or lies below it. It follows no links. Windows ignores the case. */
export function isInside(path: string, dir: string): boolean {
  const way = relative(dir, path);
  // There is no relative way to another drive.
  return !isAbsolute(way) && !`${withSlashes(way)}/`.startsWith("../");
}
