import assert from "node:assert/strict";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { needs } from "../../../base/testing/needs.ts";
import { DiskReads, DiskWait } from "../../disk-reads.ts";
import { NodeDisk } from "../disk.ts";
import { NodeReadDevice, RESTART_MS } from "./read-device.ts";
import { openSystemCache } from "./system-cache.ts";

const MIB = 1024 * 1024;
const CAN_ASK = {
  skip: needs("Linux's system calls").skip || (openSystemCache() === null && "needs node:ffi"),
};

/** A file whose first MiB and last bytes are cached. The hole between them is not. */
function sparseFile(t: TestContext): { path: string; fd: number } {
  const dir = fs.mkdtempSync(join(tmpdir(), "read-device-"));
  const path = join(dir, "file");
  const fd = fs.openSync(path, "w+");
  fs.writeSync(fd, new Uint8Array(MIB).fill(7));
  fs.writeSync(fd, "end", 300 * MIB);
  t.after(() => {
    fs.closeSync(fd);
    fs.rmSync(dir, { recursive: true });
  });
  return { path, fd };
}

async function endOf(wait: unknown): Promise<void> {
  assert.ok(wait instanceof DiskWait);
  await new Promise<void>((resolve) => wait.listen(resolve));
}

test("bytes are cached if all their pages before the end of the file are", CAN_ASK, (t) => {
  const { fd } = sparseFile(t);
  const cache = openSystemCache()!;
  assert.ok(cache.has(fd, 1, MIB, 0));
  assert.ok(!cache.has(fd, 1, 9 * MIB, 0));
  for (const nowMs of [0, 1]) assert.ok(!cache.has(fd, 9 * MIB + 5, 9 * MIB + 6, nowMs));
  assert.ok(cache.has(fd, 300 * MIB, 309 * MIB, 0));
  assert.ok(cache.has(fd, 0, 1, 0));
  fs.ftruncateSync(fd, 0);
  fs.ftruncateSync(fd, MIB);
  assert.equal(cache.has(fd, 0, 1, 199), true);
  assert.equal(cache.has(fd, 0, 1, 200), false);
  cache.forget(fd);
  assert.ok(!cache.has(-1, 0, 1, 0));
});

test("under load a sample of regions is queried, until one has lost a page", CAN_ASK, (t) => {
  const cases = [
    { keptBytes: MIB / 2, sampleMs: 500, askedMs: 501, isAssumed: true },
    { keptBytes: MIB / 2, sampleMs: 500, askedMs: 502, isAssumed: false },
    { keptBytes: MIB / 2, sampleMs: 9999, askedMs: 10_000, isAssumed: false },
    { keptBytes: 0, sampleMs: 500, askedMs: 501, isAssumed: false },
  ];
  for (const { keptBytes, sampleMs, askedMs, isAssumed } of cases) {
    const { fd } = sparseFile(t);
    const cache = openSystemCache()!;
    // Page by page, so that the system can drop a part of what it has cached.
    fs.ftruncateSync(fd, 0);
    for (let at = 0; at < MIB; at += 4096) fs.writeSync(fd, new Uint8Array(4096), 0, 4096, at);
    assert.ok(cache.has(fd, 0, MIB, 0));
    fs.ftruncateSync(fd, keptBytes);
    fs.ftruncateSync(fd, MIB);
    assert.equal(cache.has(fd, 0, 1, sampleMs), keptBytes > 0);
    assert.equal(cache.has(fd, MIB - 1, MIB, askedMs), isAssumed);
    cache.forget(fd);
  }
});

test(
  "a disk waits only for uncached bytes, and a closed file keeps no lock",
  CAN_ASK,
  async (t) => {
    const { path } = sparseFile(t);
    const disk = new NodeDisk();
    t.after(() => disk.close(() => {}));
    const file = disk.openSync(path, { write: true });
    const read = (at: number) =>
      disk.reads.attempt(() => disk.readSync(file, new Uint8Array(9), at));
    assert.ok(disk.tryLockSync(file));
    assert.equal(read(0), 9);
    await endOf(read(100 * MIB));
    assert.equal(read(100 * MIB), 9);
    const late = read(200 * MIB);
    disk.closeSync(file);
    await endOf(late);
    assert.ok(disk.tryLockSync(disk.openSync(path, { write: true })));
  },
);

test("where the cache cannot be queried, a thread reads each block first", async (t) => {
  const { fd } = sparseFile(t);
  const device = new NodeReadDevice(
    () => fd,
    () => null,
  );
  t.after(() => device.close());
  device.monotonicMs = () => 0;
  const reads = new DiskReads(device);
  const read = (at: number) => reads.attempt(() => reads.admit(1, at, 9));
  await endOf(read(0));
  for (let at = 0; at < MIB; at += device.blockBytes) {
    // Whether the thread answers at once depends on the load of the machine.
    const outcome = read(at);
    if (outcome !== undefined) await endOf(outcome);
    assert.equal(read(at), undefined);
  }
});

test("a thread that cannot start is tried again only after a pause, and reads go on", async (t) => {
  const warn = t.mock.method(process, "emitWarning", () => {});
  const start = t.mock.fn((): never => {
    throw new Error("EAGAIN");
  });
  const device = new NodeReadDevice(
    () => 0,
    () => null,
    start,
  );
  t.after(() => device.close());
  const fetch = () => new Promise<void>((done) => device.fetch([{ file: 1, offset: 0 }], done));
  device.monotonicMs = () => 0;
  for (let batch = 0; batch < 5; batch++) await fetch();
  assert.equal(start.mock.callCount(), 1);
  assert.equal(warn.mock.callCount(), 1);
  device.monotonicMs = () => RESTART_MS;
  await fetch();
  assert.equal(start.mock.callCount(), 2);
});
