// Record locks on Alpine, which has no Perl and no `flock --fcntl`, if Node lacks `node:ffi`.
//
// The package fs-native-extensions has no library for musl. Its library for glibc needs only one
// function that musl lacks, `fcntl64`. On 64-bit systems that is another name for `fcntl`, so we
// load a copy of the library that asks for that name. The package itself takes a system for musl if
// it has /etc/alpine-release. Without that file, it loads a library that crashes at its first call.

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { constants, tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { bufferText, byteBuffer } from "../../../base/text.ts";

/** An entry in the library's table of names, and its replacement of the same length. */
const GLIBC_NAME = "\0fcntl64\0";
const MUSL_NAME = "\0fcntl\0\0\0";

/** The file of musl's C library, as Alpine, Debian and musl's own installation name it. */
const MUSL_LIBRARY = /\/ld-musl-|\/libc\.musl-|musl\/(?:lib(?:64)?\/)?libc\.so(?![.\w])/u;

/** The library's own interface, which throws EAGAIN for a held lock. */
interface Binding {
  tryLock(fd: number, offset: number, length: number, isExclusive: boolean): void;
}

/** A library cannot be unloaded, so a thread loads only one copy. */
const LOADED: { binding: Binding | null } = { binding: null };

/** True if this process runs on musl, whichever C library the rest of the system has. */
export function runsOnMusl(): boolean {
  return MUSL_LIBRARY.test(loadedLibraries());
}

function loadedLibraries(): string {
  try {
    return bufferText(readFileSync("/proc/self/maps"));
  } catch {
    // A report needs no /proc, but takes far longer.
    return (process.report.getReport() as { sharedObjects: string[] }).sharedObjects.join();
  }
}

/** Returns a stand-in for the package that fits this process, or null if there is none. */
export function loadLockLibrary(): { tryLock(fd: number): boolean } | null {
  // The single executable must not run what is in a node_modules folder nearby.
  if (process.getBuiltinModule("node:sea").isSea()) return null;
  try {
    const folder = dirname(createRequire(import.meta.filename).resolve("fs-native-extensions"));
    const library = join(folder, `prebuilds/linux-${process.arch}/fs-native-extensions.node`);
    LOADED.binding ??= runsOnMusl() ? loadRenamed(library) : load(library);
  } catch {
    // The temporary folder may be read-only, or forbid code. The caller has other ways.
    return null;
  }
  const { binding } = LOADED;
  return {
    tryLock(fd) {
      try {
        binding.tryLock(fd, 0, 0, true);
        return true;
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code === "EAGAIN") return false;
        throw error;
      }
    },
  };
}

function loadRenamed(library: string): Binding {
  const bytes = bufferText(readFileSync(library)).replace(GLIBC_NAME, MUSL_NAME);
  // Only this user can write to the new folder.
  const dir = mkdtempSync(join(tmpdir(), "skein-lock-"));
  try {
    const copy = join(dir, "lock.node");
    writeFileSync(copy, byteBuffer(bytes));
    return load(copy);
  } finally {
    rmSync(dir, { recursive: true });
  }
}

function load(library: string): Binding {
  const addon = { exports: {} };
  // With lazy binding, a missing function would crash the process at its first call.
  process.dlopen(addon, library, constants.dlopen.RTLD_NOW);
  return addon.exports as Binding;
}
