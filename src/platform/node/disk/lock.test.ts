import assert from "node:assert/strict";
import { closeSync, mkdtempDisposableSync, openSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { needs } from "../../../base/testing/needs.ts";
import { DiskError } from "../../disk.ts";
import { loadModule } from "../assets.ts";
import { type NativeLock, tryLock, tryLockBy } from "./lock.ts";

const LINUX = needs("Linux's system calls");

/** One file, opened twice. */
function openTwice() {
  const dir = mkdtempDisposableSync(join(tmpdir(), "lock-test-"));
  const first = openSync(join(dir.path, "file"), "w+");
  const second = openSync(join(dir.path, "file"), "r+");
  const close = (): void => {
    closeSync(first);
    closeSync(second);
    dir.remove();
  };
  return { first, second, [Symbol.dispose]: close };
}

function failing(error: Error): NativeLock {
  return {
    tryLock() {
      throw error;
    },
  };
}

test("a record lock through node:ffi keeps the addon out", LINUX, () => {
  using file = openTwice();
  assert.equal(tryLock(file.first, "record", "file"), true);
  assert.equal((loadModule("fs-native-extensions") as NativeLock).tryLock(file.second), false);
});

test("without node:ffi, the addon takes a record lock, and a flock is refused", LINUX, (t) => {
  using file = openTwice();
  const real = process.getBuiltinModule.bind(process);
  const withoutFfi = (id: string) => (id === "node:ffi" ? undefined : real(id));
  const { mock } = t.mock.method(process, "getBuiltinModule", withoutFfi);
  assert.equal(tryLock(file.first, "record", "file"), true);
  assert.throws(() => tryLock(file.first, "flock", "file"), { code: "ENOLCK" });
  mock.restore();
  assert.equal(tryLock(file.second, "record", "file"), false);
});

test("a system without record locks is told apart from a held lock and a fault", () => {
  const lock = (code: string): boolean =>
    tryLockBy(failing(Object.assign(new Error("fcntl"), { code })), 0, "file");
  for (const code of ["EINVAL", "ENOSYS", "ENOLCK"]) {
    assert.throws(() => lock(code), { code: "ENOTSUP" });
  }
  assert.equal(lock("EACCES"), false);
  assert.throws(() => lock("EIO"), { code: "EIO" });
});

test("a missing addon is not taken for a system without record locks", () => {
  const missing = failing(new DiskError("ENOLCK", "file", "lock"));
  assert.throws(() => tryLockBy(missing, 0, "file"), { code: "ENOLCK" });
});
