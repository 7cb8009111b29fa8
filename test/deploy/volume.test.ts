import assert from "node:assert/strict";
import { mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { hasMember, isEmpty, moveAside, occupants } from "../../deploy/helm/skein/files/volume.mts";
import { withTempDir } from "../integration/program.ts";

/** What the chart, a file system or an interrupted first start leaves. A folder ends with `/`. */
const KNOWN = [
  "lost+found/#12",
  "skein/member/snap/",
  "skein/member/wal.tmp/0.wal",
  "skein/member/data-missing",
  "skein/shards/control/member/data-missing",
  "skein-unpromoted",
  "skein-partial-a1B2c3/member/snap/db",
  "skein-aside-20260102T150405000Z/skein/member/snap/db",
];
const UNKNOWN = [
  "data/member/snap/db",
  "data/",
  "member/wal/0.wal",
  "default.etcd/member/snap/db",
  "member_removal.log",
  "PG_VERSION",
  ".hidden",
  "download.tmp",
  "lost+found.old/a",
  "skein",
  "skein/notes.txt",
  "skein/member/snap/0.snap",
  "skein/member/damaged/db",
  "skein.old/member/snap/db",
  "skein-aside-mine/member/snap/db",
  "restored/member/snap/db",
];
const MEMBERS = [
  "skein/member/snap/db",
  "skein/member/wal/0.wal",
  "skein/shards/log/",
  "skein/shards/control/member/snap/db",
];

function withVolume(files: readonly string[], use: (volume: string) => void): Promise<void> {
  return withTempDir(async (volume) => {
    for (const file of files) {
      const isFolder = file.endsWith("/");
      mkdirSync(path.join(volume, isFolder ? file : path.dirname(file)), { recursive: true });
      if (!isFolder) writeFileSync(path.join(volume, file), file);
    }
    use(volume);
  });
}

const topOf = (file: string): string => file.split("/")[0]!;

test("a volume is empty if the chart knows every file", async () => {
  for (const files of [[], KNOWN, ...KNOWN.map((file) => [file])]) {
    await withVolume(files, (volume) => assert.ok(isEmpty(volume), files.join()));
  }
});

test("one other file occupies a volume, until it is moved aside", async () => {
  for (const file of [...UNKNOWN, ...MEMBERS]) {
    const beside = KNOWN.filter((known) => topOf(known) !== topOf(file));
    await withVolume([file, ...beside], (volume) => {
      assert.ok(!isEmpty(volume), file);
      assert.deepEqual(occupants(volume), [topOf(file)]);
      assert.equal(hasMember(volume), MEMBERS.includes(file), file);
      const moved = path.join(moveAside(occupants(volume), volume), file);
      assert.ok(isEmpty(volume), file);
      if (file.endsWith("/")) assert.deepEqual(readdirSync(moved), []);
      else assert.equal(readFileSync(moved, "utf8"), file);
    });
  }
});

test("a link to a disk that is not mounted occupies a volume", () =>
  withVolume([], (volume) => {
    symlinkSync("/not/mounted", path.join(volume, "skein"));
    assert.ok(!isEmpty(volume));
  }));

test("a volume with a restored cluster is not empty, but has nothing to set aside", () =>
  withVolume(["skein-restored/member/snap/db"], (volume) => {
    assert.ok(!isEmpty(volume));
    assert.deepEqual(occupants(volume), []);
  }));

test("a volume that cannot be read is not empty", () =>
  withVolume([], (volume) => assert.ok(!isEmpty(path.join(volume, "missing")))));
