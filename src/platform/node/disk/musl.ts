// Record locks on Alpine with Node 24, which has no `node:ffi`, no Perl and no `flock --fcntl`.
//
// The package fs-native-extensions has no library for musl. Its library for glibc needs only one
// function that musl lacks, `fcntl64`. On 64-bit systems that is another name for `fcntl`, so we
// load a copy of the library that asks for that name.

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { constants, tmpdir } from "node:os";
import { join } from "node:path";
import { bufferText, byteBuffer } from "../../../base/text.ts";

/** An entry in the library's table of names, and its replacement of the same length. */
const GLIBC_NAME = "\0fcntl64\0";
const MUSL_NAME = "\0fcntl\0\0\0";

/** The library's own interface, which throws EAGAIN for a held lock. */
interface Binding {
  tryLock(fd: number, offset: number, length: number, isExclusive: boolean): void;
}

/** A library cannot be unloaded, so a thread loads only one copy. */
const LOADED: { binding: Binding | null } = { binding: null };

/**
 * Returns a stand-in for the package, or null if there is none.
 * @param failure What loading the package threw. It names the package's folder.
 */
export function loadForMusl(failure: unknown): { tryLock(fd: number): boolean } | null {
  const { code, referrer } = failure as { code?: string; referrer?: URL };
  if (code !== "ADDON_NOT_FOUND" || !["x64", "arm64"].includes(process.arch)) return null;
  try {
    const library = `prebuilds/linux-${process.arch}/fs-native-extensions.node`;
    LOADED.binding ??= loadRenamed(new URL(library, referrer));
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

function loadRenamed(library: URL): Binding {
  const bytes = bufferText(readFileSync(library)).replace(GLIBC_NAME, MUSL_NAME);
  // Only this user can write to the new folder.
  const dir = mkdtempSync(join(tmpdir(), "skein-lock-"));
  try {
    const copy = join(dir, "lock.node");
    writeFileSync(copy, byteBuffer(bytes));
    const addon = { exports: {} };
    // With lazy binding, a missing function would crash the process at its first call.
    process.dlopen(addon, copy, constants.dlopen.RTLD_NOW);
    return addon.exports as Binding;
  } finally {
    rmSync(dir, { recursive: true });
  }
}
