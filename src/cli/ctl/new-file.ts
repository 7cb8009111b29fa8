import { closeSync, fsyncSync, openSync, rmSync, writeSync } from "node:fs";
import { getSystemErrorMap } from "node:util";
import type { NewFile } from "./io.ts";
import { posixCode, rename } from "../../platform/node/disk/posix.ts";

/** Only the owner can read the file. */
const MODE = 0o600;

/** The text of an error as Go prints it. */
function textOf(error: unknown): string {
  const { syscall, path, errno } = error as NodeJS.ErrnoException;
  if (errno === undefined) return String(error);
  const reason = getSystemErrorMap().get(errno)?.[1] ?? posixCode(error);
  return `${syscall ?? "write"} ${path ?? ""}: ${reason}`;
}

/**
 * Begins to write a file, which gets the name `path` when it is complete and durable. @throws
 * Error.
 */
export function newFile(path: string): NewFile {
  const part = `${path}.part`;
  let file: number | null = null;
  try {
    file = openSync(part, "w", MODE);
  } catch (error) {
    throw new Error(`could not open ${part} (${textOf(error)})`);
  }
  return {
    write: (bytes) => {
      for (let at = 0; at < bytes.length;) at += writeSync(file!, bytes, at);
    },
    finish: () => {
      fsyncSync(file!);
      closeSync(file!);
      file = null;
      try {
        rename(part, path);
      } catch (error) {
        throw new Error(`could not rename ${part} to ${path} (${textOf(error)})`);
      }
    },
    discard: () => {
      if (file !== null) closeSync(file);
      rmSync(part, { force: true });
    },
  };
}
