import { closeSync, fsyncSync, lstatSync, openSync, rmSync, statSync, writeSync } from "node:fs";
import { basename, dirname } from "node:path";
import { getSystemErrorMap } from "node:util";
import type { NewFile } from "./io.ts";
import { endBySignal } from "../../platform/node/host.ts";
import { posixCode, rename } from "../../platform/node/disk/posix.ts";
import { removeAfterExit } from "../../platform/node/disk/remove-after-exit.ts";
import { resolvePath } from "../../platform/node/disk/resolve-path.ts";
import { withSlashes } from "../../platform/node/system.ts";

/** Only the owner can read the file. */
const MODE = 0o600;
/** The files of a member, and the names of the system, such as `/dev/stdout`. */
const NEVER_REPLACED = /^\/dev\/[^/]+$|\/member\/snap\/db$|\/[\da-f]{16}-[\da-f]{16}\.(wal|snap)$/u;
/** In a container, no other process outlives these signals to remove the temporary file. */
const STOP_SIGNALS = ["SIGINT", "SIGTERM"] as const;

/** The text of an error about `path`, as Go prints it. */
function textOf(error: unknown, path: string): string {
  const { syscall, errno } = error as NodeJS.ErrnoException;
  if (errno === undefined) return String(error);
  const reason = getSystemErrorMap().get(errno)?.[1] ?? posixCode(error);
  return `${syscall ?? "write"} ${path}: ${reason}`;
}

/** True if a rename to `path` would destroy more than an ordinary file, or a link to one. */
function mustStay(path: string): boolean {
  const stat = statSync(path, { throwIfNoEntry: false });
  // A rename onto a directory fails by itself, with etcdctl's text.
  if (stat === undefined || lstatSync(path).isDirectory()) return false;
  return !stat.isFile() || NEVER_REPLACED.test(path);
}

/**
 * Begins to write a file, which gets the name `path` when it is complete and durable. It replaces a
 * file or a link of that name. Each run has its own temporary file. @throws Error.
 */
export function newFile(path: string): NewFile {
  const suffix = `.${crypto.randomUUID().slice(0, 8)}.part`;
  const name = withSlashes(path).endsWith("/") ? `${basename(path)}/` : basename(path);
  const target = `${resolvePath(dirname(path))}/${name}`;
  const part = target + suffix;
  let file: number | null = null;
  try {
    // The resolved path could hide that a directory of the given one is missing.
    statSync(dirname(path));
    if (!mustStay(target)) file = openSync(part, "wx", MODE);
  } catch (error) {
    // The random part of the name is never the cause, so this is etcdctl's text.
    const cause = textOf(Object.assign(error as Error, { syscall: "open" }), `${path}.part`);
    throw new Error(`could not open ${path}.part (${cause})`);
  }
  if (file === null)
    throw new Error(`${path} is not a regular file, or is part of a member; name another file`);
  const removal = removeAfterExit(part);
  const discard = (): void => {
    for (const signal of STOP_SIGNALS) process.off(signal, stop);
    if (file !== null) closeSync(file);
    file = null;
    rmSync(part, { force: true });
    removal[Symbol.dispose]();
  };
  const stop = (signal: (typeof STOP_SIGNALS)[number]): void => {
    discard();
    endBySignal(signal);
  };
  for (const signal of STOP_SIGNALS) process.on(signal, stop);
  return {
    temporaryPath: path + suffix,
    wouldReplace: () => (statSync(target, { throwIfNoEntry: false })?.size ?? 0) > 0,
    write: (bytes) => {
      for (let at = 0; at < bytes.length;) at += writeSync(file!, bytes, at);
    },
    finish: () => {
      fsyncSync(file!);
      closeSync(file!);
      file = null;
      try {
        rename(part, target);
      } catch (error) {
        throw new Error(`could not rename ${path}.part to ${path} (${textOf(error, part)})`);
      }
    },
    discard,
  };
}
