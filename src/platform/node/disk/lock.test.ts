import assert from "node:assert/strict";
import { closeSync, mkdtempSync, openSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { needs } from "../../../base/testing/needs.ts";
import { DiskError, type LockKind } from "../../disk.ts";
import { tryLockBy, tryLockByChild } from "./lock.ts";

/** The result of a lock on a machine whose only programs are these shell scripts. */
function lockWith(kind: LockKind, scripts: Readonly<Record<string, string>>): boolean | string {
  const dir = mkdtempSync(join(tmpdir(), "lock-test-"));
  for (const [name, script] of Object.entries(scripts)) {
    writeFileSync(join(dir, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  }
  const fd = openSync(join(dir, "file"), "w+");
  const { PATH } = process.env;
  process.env["PATH"] = dir;
  try {
    return tryLockByChild(fd, kind, "file");
  } catch (error) {
    return (error as DiskError).code;
  } finally {
    process.env["PATH"] = PATH;
    closeSync(fd);
    rmSync(dir, { recursive: true });
  }
}

const USAGE_ERROR = "echo 'flock: unrecognized option' >&2; exit 1";
const CASES: readonly [string, LockKind, Record<string, string>, boolean | string][] = [
  ["flock takes the lock", "flock", { flock: "exit 0" }, true],
  ["flock finds it held", "flock", { flock: "exit 1" }, false],
  ["flock prints an error", "flock", { flock: USAGE_ERROR }, "ENOLCK"],
  ["flock prints its usage", "flock", { flock: "echo usage; exit 1" }, "ENOLCK"],
  ["flock is killed", "flock", { flock: "kill -9 $$" }, "ENOLCK"],
  ["flock fails and Perl works", "flock", { flock: USAGE_ERROR, perl: "exit 0" }, true],
  ["Perl fails", "flock", { perl: "exit 1" }, "ENOLCK"],
  ["there is no program", "record", {}, "ENOLCK"],
  ["BusyBox lacks --fcntl", "record", { flock: USAGE_ERROR }, "ENOLCK"],
  ["flock fails without a word", "record", { flock: "exit 1" }, "ENOLCK"],
  ["an old util-linux lacks --fcntl", "record", { flock: "exit 64" }, "ENOLCK"],
  ["flock --fcntl finds it held", "record", { flock: 'exit "$5"' }, false],
  ["Perl warns and finds it held", "record", { perl: "echo locale >&2; exit 75" }, false],
];

for (const [name, kind, scripts, expected] of CASES) {
  test(`a lock by a child gives ${expected} if ${name}`, needs("Linux's tools"), () => {
    assert.equal(lockWith(kind, scripts), expected);
  });
}

test("a missing tool is not taken for a system without record locks", () => {
  const tryLock = (): boolean => {
    throw new DiskError("ENOLCK", "file", "lock");
  };
  assert.throws(() => tryLockBy({ tryLock }, 0, "file"), { code: "ENOLCK" });
});
