// Writes the files of a cluster folder.

import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import { rename, syncDirectory, withDiskErrors } from "../../../platform/node/disk/posix.ts";

/** Texts by their path inside a folder. */
export type Files = Readonly<Record<string, string>>;

function write(file: string, text: string): void {
  // Other files stay readable for the service, even if root copies them to its host.
  const mode = /\.(key|env)$/u.test(file) ? 0o600 : 0o644;
  withDiskErrors("write", file, () => writeFileSync(file, text, { mode, flag: "wx", flush: true }));
}

/** Creates the new, private folder `dir` with `files`, or nothing. @throws DiskError */
export function writeFolder(dir: string, files: Files): void {
  withDiskErrors("mkdir", dir, () => mkdirSync(dir, { mode: 0o700 }));
  try {
    const folders = new Set(Object.keys(files).map((name) => path.join(dir, path.dirname(name))));
    for (const folder of folders) {
      withDiskErrors("mkdir", folder, () => mkdirSync(folder, { recursive: true, mode: 0o700 }));
    }
    for (const [name, text] of Object.entries(files)) write(path.join(dir, name), text);
    for (const folder of [...folders, path.dirname(dir)]) syncDirectory(folder);
  } catch (error) {
    rmSync(dir, { recursive: true, force: true });
    throw error;
  }
}

/** Replaces each file atomically, in order. A full disk replaces none. @throws DiskError */
export function replaceFiles(files: Files): void {
  const temporary = (file: string): string => `${file}.${process.pid}.part`;
  try {
    for (const [file, text] of Object.entries(files)) write(temporary(file), text);
    for (const file of Object.keys(files)) {
      rename(temporary(file), file);
      syncDirectory(path.dirname(file));
    }
  } finally {
    for (const file of Object.keys(files)) rmSync(temporary(file), { force: true });
  }
}
