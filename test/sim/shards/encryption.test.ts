import assert from "node:assert/strict";
import { test } from "node:test";
import type { Disk, FileId } from "../../../src/platform/disk.ts";
import type { Machine } from "../cluster/world.ts";
import { shardedWorld, shardingOf } from "./world.ts";

const MARKER = "m4rk3d";

/** From now on, adds the kind of each file to which the marker is written, also a temporary one. */
function spyOn(disk: Disk, kinds: Set<string>): void {
  const paths = new Map<FileId, string>();
  const see = (file: FileId, bytes: Uint8Array): void => {
    if (Buffer.from(bytes).includes(MARKER)) kinds.add(paths.get(file)!.replace(/\d+/gu, "N"));
  };
  const open = disk.openSync.bind(disk);
  const write = disk.writeSync.bind(disk);
  const submit = disk.submit.bind(disk);
  disk.openSync = (path, options) => {
    const file = open(path, options);
    paths.set(file, path);
    return file;
  };
  disk.writeSync = (file, bytes, offset) => {
    see(file, bytes);
    write(file, bytes, offset);
  };
  disk.submit = (ops, done) => {
    for (const op of ops) if (op.op === "write") see(op.file, op.bytes.subarray(op.start, op.end));
    submit(ops, done);
  };
}

/** The files that get plain text while a member receives a shard's Raft snapshot, and writes. */
function markedFiles(isEncrypted: boolean): string[] {
  const shardLogTuning = { logBytes: 8 * 1024, segmentBytes: 64 * 1024 };
  const world = shardedWorld(1, { members: 3, config: { shards: 1 }, shardLogTuning });
  const [late, ...others] = world.machines as [Machine, Machine, Machine];
  const put = (): boolean => world.put(others[0], MARKER, MARKER.repeat(200)).ok;
  const kinds = new Set<string>();
  world.isEncrypted = isEncrypted;
  world.start(others);
  world.newLeader();
  for (let count = 0; count < 30; count += 1) assert.ok(put());
  world.clock.runUntil(() => false, 2000);
  spyOn(late.disk, kinds);
  world.start([late]);
  const { files } = shardingOf(late.member!.host);
  const first = files.open(0);
  assert.ok(world.clock.runUntil(() => files.open(0) !== first, 30_000));
  assert.ok(put());
  world.clock.runUntil(() => false, 1000);
  assert.equal(world.get(late, MARKER), MARKER.repeat(200));
  return [...kinds].sort();
}

test("with encryption, no plain text reaches the shards' log, snapshot files or database", () => {
  const files = ["groups/N-N.db", "groups/N-N.db.part", "log/N.log", "log/N.snap"].map(
    (name) => `data/shards/${name}`,
  );
  assert.deepEqual(markedFiles(false), files);
  assert.deepEqual(markedFiles(true), []);
});
