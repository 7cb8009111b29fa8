import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../sim/world/clock.ts";
import { VirtualDisk } from "../../sim/world/disk.ts";
import { prepareDirectories, refuseSecondLog } from "./directories.ts";

test("servers that try one directory at the same moment do not fail each other", () => {
  const disk = new VirtualDisk({ clock: new VirtualClock(), seed: 1 });
  disk.mkdirSync("data");
  // An etcd has made its file, and fails if it cannot remove it.
  disk.closeSync(disk.openSync("data/.touch", { write: true, create: true }));
  // Another Skein is always first to remove ours.
  const unlink = disk.unlinkSync.bind(disk);
  disk.unlinkSync = (path) => {
    unlink(path);
    unlink(path);
  };
  prepareDirectories(disk, { dataDir: "data", walDir: "data/member/wal" });
  assert.deepEqual(disk.listSync("data"), [".touch", "member"]);
});

test("a second log is refused, but not the same one under another path", () => {
  const disk = new VirtualDisk({ clock: new VirtualClock(), seed: 1 });
  const usual = "data/member/wal";
  const check = (walDir: string): void => refuseSecondLog(disk, { dataDir: "data", walDir });
  for (const dir of [usual, "old"]) disk.mkdirSync(dir);
  check("old");
  const segment = `${usual}/0000000000000000-0000000000000000.wal`;
  disk.closeSync(disk.openSync(segment, { write: true, create: true }));
  check(usual);
  assert.throws(() => check("old"), /--wal-dir is old, but the data directory has a log in/u);
  assert.throws(() => check("missing"), /has a log in/u);
  assert.deepEqual(disk.listSync("old"), []);
  // The usual directory is now a link to the separate one.
  const exists = disk.existsSync.bind(disk);
  disk.existsSync = (path) => exists(path.replace(usual, "old"));
  check("old");
});
