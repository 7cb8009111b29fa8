import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../sim/world/clock.ts";
import { VirtualDisk } from "../../sim/world/disk.ts";
import { prepareDirectories } from "./directories.ts";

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
