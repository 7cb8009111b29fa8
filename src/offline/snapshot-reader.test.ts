import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../base/testing/fast-check.ts";
import { nodeCrypto } from "../platform/node/crypto.ts";
import * as rig from "../storage/restore/testing/rig.ts";
import { ToolError } from "../base/terminal/exit.ts";
import { SnapshotFile, storedRange } from "./snapshot-reader.ts";
import type { World } from "./world.ts";

const ALL = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };
const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString();

function machine(changes = rig.someChanges(60)) {
  const { clock, disk } = rig.newRig();
  rig.writeSnapshot(disk, "/snap", changes);
  const warnings: string[] = [];
  const world: World = {
    clock,
    disk,
    isTerminal: false,
    newDigest: rig.newDigest,
    crypto: nodeCrypto,
    hashSeed: 7,
    env: {},
    out: assert.fail,
    err: (line) => void warnings.push(line),
    sleep: async (delayMs) => clock.runFor(delayMs),
  };
  const open = (bytes?: Uint8Array): Promise<SnapshotFile> => {
    if (bytes !== undefined) rig.writeFile(disk, "/snap", bytes);
    return SnapshotFile.open(world, "/snap");
  };
  return { disk, warnings, open, bytes: rig.bytesOf(disk, "/snap") };
}

test("a file gives every change, and the keys at each revision", async () => {
  const values = [
    ["a", "1"],
    ["b", "2"],
    ["a", "3"],
    ["b", null],
  ] as const;
  const { open, warnings, bytes } = machine(values.map(([key, value]) => ({ key, value })));
  using file = await open();
  const rows = Array.from(file.changes(), ({ kv, isDeletion }) =>
    [kv.modRevision, text(kv.key), isDeletion, text(kv.value)].join(" "),
  );
  assert.equal(rows.join(), "2 a false 1,3 b false 2,4 a false 3,5 b true ");
  assert.deepEqual(
    Array.from(storedRange(file.store(), ALL, 3), (kv) => text(kv.value)),
    ["1", "2"],
  );
  assert.equal(file.revision, 5);
  assert.equal(file.compactRevision, -1);
  assert.deepEqual(warnings, []);
  assert.equal(file.sizeBytes, bytes.length - 32);
  assert.ok(file.sizeInUseBytes < file.sizeBytes);
});

test("readers share a file, but a file that a server holds is refused", async () => {
  const { open, disk } = machine([]);
  using first = await open();
  using second = await open();
  assert.equal(first.revision, 1);
  assert.equal(second.revision, 1);
  assert.ok(disk.tryLockSync(disk.openSync("/snap", {})));
  await assert.rejects(open(), /in use by a server/);
});

test("a member's database is read with a warning, but never at an older commit", async () => {
  const { open, bytes, warnings } = machine();
  assert.equal((await open(bytes.slice(0, -32))).revision, 61);
  assert.match(warnings.join(), /may lack the last writes, and damage inside a value/);
  for (const page of [0, 1]) {
    await assert.rejects(open(bytes.slice(0, -32).with(page * 4096 + 70, 1)), /is damaged/);
  }
});

test("damage gives a clear error; without a digest, the file may stay readable", async () => {
  const { open, bytes } = machine();
  const used = [...bytes.keys()].filter((at) => at % 4096 < 64 || ![0, 120].includes(bytes[at]!));
  const kinds = fc.constantFrom("snapshot", "database", "database", "truncated");
  const check = async (kind: string, place: number, mask: number): Promise<void> => {
    const at = used[place]!;
    const end = { truncated: Math.min(at, bytes.length - 33), database: -32 }[kind];
    try {
      using file = await open(bytes.with(at, bytes[at]! ^ mask).slice(0, end));
      assert.ok([...file.changes()].length <= file.changeCount);
      Array.from(storedRange(file.store(), ALL, file.revision));
      assert.equal(kind, "database");
    } catch (error) {
      if (!(error instanceof ToolError)) throw error;
      assert.match(error.message, /^\/snap is damaged, or is not a snapshot: .* Use another/s);
    }
  };
  const masks = fc.integer({ min: 1, max: 255 });
  const places = fc.noBias(fc.nat(used.length - 1));
  await fc.assert(fc.property(kinds, places, masks, check), { numRuns: 150 });
});
