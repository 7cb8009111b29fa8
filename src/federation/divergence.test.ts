import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../sim/world/clock.ts";
import { VirtualDisk } from "../sim/world/disk.ts";
import { writeFile } from "../storage/restore/testing/rig.ts";
import { readReport } from "./divergence.ts";

test("a report is read without blocking, and its file is closed even after an error", (t) => {
  const clock = new VirtualClock();
  const disk = new VirtualDisk({ clock, seed: 1 });
  writeFile(disk, "/report", Uint8Array.of(1, 2, 3));
  disk.cache.drop();
  disk.cache.onBlocked = assert.fail;
  const closed = t.mock.method(disk, "closeSync");
  const read = (offset: number): string => {
    let text = "no answer";
    readReport({ disk, clock }, "/report", offset, (part) => (text = String(part)));
    clock.runUntilIdle();
    return text;
  };
  assert.equal(read(-1), "");
  assert.equal(read(0), "1,2,3");
  assert.equal(read(2), "3");
  assert.equal(read(4), "");
  disk.faults.add({ op: "read", code: "EIO" });
  assert.match(read(0), /EIO/u);
  assert.equal(closed.mock.callCount(), 5);
});
