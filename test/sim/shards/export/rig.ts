// Runs `skeinutl shard export` on the disks that a crash leaves.

import assert from "node:assert/strict";
import { runUtl } from "../../../../src/cli/utl/run.ts";
import { nodeCrypto } from "../../../../src/platform/node/crypto.ts";
import { VirtualClock } from "../../../../src/sim/world/clock.ts";
import { VirtualDisk } from "../../../../src/sim/world/disk.ts";
import { listMember } from "../../../../src/storage/encryption/directory.ts";
import type { Machine } from "../../cluster/world.ts";
import { readSnapshot } from "../snapshots.ts";

/** The contents of files, by path. */
export type Files = Map<string, Buffer>;

function read(disk: VirtualDisk, path: string): Buffer {
  const file = disk.openSync(path, {});
  const bytes = Buffer.alloc(disk.sizeSync(file));
  disk.readSync(file, bytes, 0);
  disk.closeSync(file);
  return bytes;
}

/** What `kill -9` would leave of each machine's data now, in a directory with its name. */
export function crashed(machines: readonly Machine[]): Files {
  const files: Files = new Map();
  for (const { name, disk } of machines) {
    const copy = disk.fork("kill", { clock: new VirtualClock(), seed: 1 });
    for (const path of listMember(copy, { dataDir: "data", walDir: "data/member/wal" }).files) {
      files.set(path.replace("data", name), read(copy, path));
    }
  }
  return files;
}

/** Runs the command on these directories, and checks that it changes no other file. */
export async function exportFrom(files: Files, dirs: readonly string[], ...flags: string[]) {
  const clock = new VirtualClock();
  const disk = new VirtualDisk({ clock, seed: 1 });
  const given = new Map([...files].filter(([path]) => dirs.includes(path.split("/")[0]!)));
  for (const [path, bytes] of given) {
    disk.mkdirSync(path.slice(0, path.lastIndexOf("/")));
    const file = disk.openSync(path, { write: true, create: true });
    if (bytes.length > 0) disk.writeSync(file, bytes, 0);
    disk.closeSync(file);
  }
  let said = "";
  const say = (line: string): void => void (said += line);
  const world = {
    clock,
    disk,
    crypto: nodeCrypto,
    newDigest: () => nodeCrypto.newSha256(),
    hashSeed: 7,
    isTerminal: false,
    env: {},
    out: say,
    err: say,
    sleep: () => Promise.resolve(),
  };
  const args = [...dirs.map((dir) => `--data-dir=${dir}`), ...flags, "/out"];
  const code = await runUtl(["shard", "export", ...args], world, "9.9.9");
  for (const [path, bytes] of given) assert.ok(read(disk, path).equals(bytes), path);
  assert.doesNotMatch(disk.listSync("/").join(), /out\.part/u);
  const isWritten = code === 0 || code === 6;
  assert.equal(disk.existsSync("/out"), isWritten, said);
  if (!isWritten) return { said, snapshot: null };
  assert.equal(code === 6, /^Missing: /mu.test(said), said);
  const file = read(disk, "/out");
  const snapshot = { ...readSnapshot(file), file };
  assert.match(said, new RegExp(`^Exported revision ${snapshot.currentRevision} `, "u"));
  return { said, snapshot };
}

export type Snapshot = ReturnType<typeof readSnapshot>;
