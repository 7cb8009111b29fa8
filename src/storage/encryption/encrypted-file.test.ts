import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeCiphers } from "../../platform/node/ciphers.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { VirtualDisk } from "../../sim/world/disk.ts";
import { bytesOf, writeFile } from "../restore/testing/rig.ts";
import { EncryptedDisk } from "./encrypted-disk.ts";
import { MasterKeys } from "./header.ts";

test("appends to a new or a prepared file read nothing, and keep the bytes around them", (t) => {
  for (const offset of [0, 1, 15, 16, 17, 40]) {
    const inner = new VirtualDisk({ clock: new VirtualClock(), seed: 1 });
    const disk = new EncryptedDisk(inner, new MasterKeys(nodeCiphers, [new Uint8Array(32)]));
    const expected = new Uint8Array(200).fill(1, 0, offset);
    if (offset > 0) writeFile(disk, "/f", expected);
    const file = disk.openSync("/f", { write: true, create: true });
    if (offset > 0) disk.prepareAppendSync(file, offset);
    else disk.allocateSync(file, expected.length);
    const write = (at: number, length: number): void =>
      disk.writeSync(file, expected.subarray(at, at + length).fill(length), at);
    const reads = t.mock.method(inner, "readSync");
    for (let at = offset; at < 150; at += 21) write(at, 21);
    assert.equal(reads.mock.callCount(), 0, `from ${offset}`);
    for (const at of [3, 70]) write(at, 2);
    assert.deepEqual([...bytesOf(disk, "/f")], [...expected], `from ${offset}`);
  }
});
