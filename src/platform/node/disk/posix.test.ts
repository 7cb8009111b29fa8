import assert from "node:assert/strict";
import { constants } from "node:os";
import { test } from "node:test";
import { needs } from "../../../base/testing/needs.ts";
import { tryLockBy } from "./lock.ts";
import { withDiskErrors, spaceOf } from "./posix.ts";

const failing = (fields: object) => (): never => {
  throw Object.assign(new Error("failed"), fields);
};

test("the reserved blocks of ext4 are free for root, and for nobody else", () => {
  const free = (type: number, isRoot: boolean): number => {
    const statfs = () => ({ type, blocks: 100_000, bavail: 0, bfree: 5096, bsize: 1, frsize: 1 });
    return spaceOf("/", statfs, () => isRoot).freeBytes;
  };
  assert.equal(free(0xef53, true), 1000);
  assert.equal(free(0xef53, false), 0);
  assert.equal(free(0x9123683e, true), 0, "btrfs has no such reserve");
});

test("blocks count in frsize, which virtiofs reports 256 times smaller than bsize", () => {
  const statfs = () => ({ type: 0, blocks: 4, bavail: 1, bfree: 1, bsize: 2 ** 20, frsize: 4096 });
  assert.deepEqual(spaceOf("/", statfs), { capacityBytes: 16_384, freeBytes: 4096 });
});

test("a file system that reports no size is not full", () => {
  const space = (blocks: number, bavail: number, bsize: number) =>
    Object.values(
      spaceOf("/", () => ({ type: 0, blocks, bavail, bfree: bavail, bsize, frsize: 0 })),
    );
  assert.deepEqual(space(4, 1, 512), [2048, 512]);
  assert.deepEqual(space(4, 0, 512), [2048, 0]);
  for (const found of [
    space(0, 0, 512),
    space(4, 1, 0),
    Object.values(spaceOf("/", failing({}))),
  ]) {
    assert.deepEqual(found, [Infinity, Infinity]);
  }
});

test(
  "an error that Node knows only by its number gets its POSIX name",
  needs("POSIX error numbers"),
  () => {
    for (const code of ["ENOLCK", "EDQUOT", "ESTALE"] as const) {
      const errno = -constants.errno[code];
      for (const fields of [
        { code: `Unknown system error ${errno}` },
        { code: "UNKNOWN", errno },
      ]) {
        assert.throws(() => withDiskErrors("write", "/f", failing(fields)), {
          name: "DiskError",
          code,
        });
      }
    }
    const tryLock = failing({ code: `Unknown system error -${constants.errno.ENOLCK}` });
    assert.throws(() => tryLockBy({ tryLock }, 0, "/f"), { code: "ENOTSUP" });
  },
);
