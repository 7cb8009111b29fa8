import assert from "node:assert/strict";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { someChanges } from "../../storage/restore/testing/rig.ts";
import { machineWith, PATH, snapshotBytes } from "../testing/machine.ts";
import { openSource } from "./open-source.ts";

const MIB = 2 ** 20;
const SNAPSHOT = snapshotBytes(someChanges(60));

test("the copy has no name while it is written, and is closed afterwards", async () => {
  const { world, disk } = machineWith(gzipSync(SNAPSHOT), 100 * MIB);
  const write = disk.writeSync.bind(disk);
  disk.writeSync = (...args) => {
    assert.deepEqual(disk.listSync("/tmp"), []);
    write(...args);
  };
  const source = await openSource(world, { path: PATH });
  assert.equal(disk.sizeSync(source.file), SNAPSHOT.length);
  source[Symbol.dispose]();
  assert.throws(() => disk.sizeSync(source.file));
});

test("a database that cannot fit is refused before its first byte is written", async () => {
  const large = snapshotBytes([{ key: "a", value: "x".repeat(MIB) }]);
  const { world, disk } = machineWith(gzipSync(large), MIB);
  disk.writeSync = () => assert.fail("a write");
  await assert.rejects(openSource(world, { path: PATH }), /too little space.*Set TMPDIR/);
});

test("content that is larger than it says never fills the disk", async () => {
  const archive = gzipSync(Buffer.concat([SNAPSHOT, Buffer.alloc(8 * MIB)]));
  archive.writeUInt32LE(SNAPSHOT.length, archive.length - 4);
  const { world, disk } = machineWith(archive, 4 * MIB);
  const write = disk.writeSync.bind(disk);
  disk.writeSync = (...args) => {
    write(...args);
    assert.ok(disk.freeBytesSync() >= 0.4 * MIB - 4096);
  };
  await assert.rejects(openSource(world, { path: PATH }), /too little space/);
});

test("an archive of something else is refused before it is unpacked", async () => {
  const { world, disk } = machineWith(gzipSync(Buffer.alloc(MIB, "a log line\n")));
  disk.writeSync = () => assert.fail("a write");
  await assert.rejects(openSource(world, { path: PATH }), /not of a snapshot.*--allow-damaged/);
});

test("a gzip file may have several members, and zeros at its end", async () => {
  const parts = [SNAPSHOT.subarray(0, 5000), SNAPSHOT.subarray(5000)].map((part) => gzipSync(part));
  const { world, disk } = machineWith(Buffer.concat([...parts, Buffer.alloc(MIB)]));
  using source = await openSource(world, { path: PATH });
  assert.equal(disk.sizeSync(source.file), SNAPSHOT.length);
});
