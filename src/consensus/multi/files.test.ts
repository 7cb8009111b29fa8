import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32c, crc32cUpdate } from "../../base/crc32c.ts";
import { bodyLength, damaged, Directory, HEADER_BYTES, sealFrame } from "./files.ts";
import { newDirectory } from "./testing/logs.ts";

test("a frame's header has a fixed format, and is valid only at its own place", () => {
  const frame = Buffer.from("------------body");
  sealFrame(frame, 3, 100);
  const words = [0, 4, 8].map((at) => frame.readUInt32LE(at));
  assert.deepEqual(words, [4, crc32c(Buffer.from("body")), crc32cUpdate(103, frame, 0, 8)]);
  assert.equal(bodyLength(frame.subarray(0, HEADER_BYTES), 0, 3, 100), 4);
  assert.equal(bodyLength(frame, 0, 4, 100), 0);
  assert.equal(bodyLength(frame, 0, 3, 101), 0);
});

test("a directory has one owner, until that closes or abandons it", () => {
  const { clock, disk, dir } = newDirectory();
  const open = (): Directory => new Directory(disk, "log", assert.ifError);
  assert.throws(open, /log is in use/);
  dir.abandon();
  open().close(() => {});
  clock.runUntilIdle();
  open();
});

test("files are listed by kind, in the order of their numbers", () => {
  const { disk, dir } = newDirectory();
  for (const path of [dir.pathOf(10, "log"), dir.pathOf(9, "log"), "log/000000000003.snap"])
    disk.openSync(path, { write: true, create: true });
  assert.deepEqual(dir.list("log"), [9, 10]);
  assert.deepEqual(dir.list("snap"), [3]);
  assert.equal(dir.pathOf(3, "snap"), "log/000000000003.snap");
});

test("disk errors and damage are reported, and bugs are thrown", () => {
  const { disk, dir, failures } = newDirectory();
  assert.equal(
    dir.runOrStop(() => disk.openSync("log/absent", {})),
    undefined,
  );
  dir.runOrStop(() => assert.fail(damaged("file", "why")));
  assert.throws(() => dir.runOrStop(() => assert.fail("bug")), /bug/);
  assert.equal(failures.length, 2);
  assert.match(failures[1]!.message, /^file is damaged: why\. Start a node with a new id/);
});

test("a closed or abandoned directory reports neither success nor failure", () => {
  for (const end of ["close", "abandon"] as const) {
    const { clock, dir, failures } = newDirectory();
    dir.submit([{ op: "syncDir", path: "log" }], () => assert.fail("called back"));
    dir.submit([{ op: "unlink", path: "log/absent" }]);
    dir[end](() => {});
    clock.runUntilIdle();
    assert.deepEqual(failures, []);
  }
});
