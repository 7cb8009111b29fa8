import assert from "node:assert/strict";
import { test } from "node:test";
import { createKeyValue, encodeKeyValueToBytes } from "../../proto/gen/mvccpb.ts";
import { writeRevisionKey } from "../bolt/pages/revision-key.ts";
import { buildDatabase, type Item } from "../testing/build-database.ts";
import { checkSnapshot, type CheckStage, type SnapshotReport } from "./snapshot-check.ts";
import {
  bytesOf,
  newDigest,
  newRig,
  someChanges,
  writeFile,
  writeSnapshot,
} from "./testing/rig.ts";

const CHANGES = someChanges(500);
type Rig = ReturnType<typeof newRig>;

function check({ disk }: Rig, stages = new Set<CheckStage>(), compacted = -1): SnapshotReport {
  const file = disk.openSync("/snap", {});
  try {
    const onProgress = (stage: CheckStage, done: number, total: number): void => {
      stages.add(stage);
      assert.ok(done >= 0 && done <= total);
    };
    const compactedOf = (): number => compacted;
    return checkSnapshot({ disk, file, path: "/snap", newDigest, onProgress, compactedOf });
  } finally {
    disk.closeSync(file);
  }
}

test("a sound snapshot, with and without digest; the file is not changed", () => {
  const rig = newRig();
  writeSnapshot(rig.disk, "/snap", CHANGES);
  const bytes = bytesOf(rig.disk, "/snap");
  const stages = new Set<CheckStage>();
  const report = check(rig, stages);
  assert.deepEqual(report.problems, []);
  assert.equal(report.digest, "right");
  assert.equal(report.changes, 500);
  assert.equal(report.revision, 501);
  assert.deepEqual([...stages], ["digest", "pages", "contents"]);
  assert.deepEqual(bytesOf(rig.disk, "/snap"), bytes);
  writeFile(rig.disk, "/snap", bytes.slice(0, -32));
  assert.deepEqual(check(rig).problems, []);
  assert.equal(check(rig).digest, "absent");
});

test("every flipped byte of a snapshot is reported without a crash", () => {
  const rig = newRig();
  writeSnapshot(rig.disk, "/snap", CHANGES);
  const { length } = bytesOf(rig.disk, "/snap");
  const sum = Buffer.from(bytesOf(rig.disk, "/snap").slice(-32)).toString("hex");
  for (let at = 7; at < length; at += 997) {
    rig.disk.flip("/snap", at, 0x40);
    const { problems, digest } = check(rig);
    assert.equal(digest, "wrong");
    assert.ok(
      problems[0]?.startsWith(`digest at byte ${length - 32}: expected sha256 ${sum}, got `),
    );
    rig.disk.flip("/snap", at, 0x40);
  }
  assert.deepEqual(check(rig).problems, []);
});

test("a truncated file is no snapshot", () => {
  const rig = newRig();
  writeSnapshot(rig.disk, "/snap", CHANGES);
  const bytes = bytesOf(rig.disk, "/snap");
  for (const length of [0, 10, 4096, 8192, bytes.length - 4096 - 32]) {
    writeFile(rig.disk, "/snap", bytes.slice(0, length));
    assert.match(check(rig).problems.join("\n"), /invalid database|database has \d+ bytes of \d+/);
  }
});

function change(main: number, value: Uint8Array, sub = 0): Item {
  const key = new Uint8Array(17);
  writeRevisionKey(key, main, sub);
  return { key, value };
}

test("contents that no member could start from, each with its page and byte", () => {
  const numbers = { createRevision: 2, version: 1, value: Buffer.alloc(2000), lease: 0n };
  const kv = (modRevision: number): Uint8Array =>
    encodeKeyValueToBytes({ key: Buffer.from("a"), modRevision, ...numbers });
  const key = [
    change(2, kv(2)),
    change(3, kv(9)),
    change(4, Uint8Array.of(0x0a, 0xff)),
    change(5, kv(5)),
    change(6, Uint8Array.of(0x10, 1)),
    { key: Buffer.from("zzz"), value: kv(7) },
  ];
  const rig = newRig();
  writeFile(
    rig.disk,
    "/snap",
    buildDatabase({ pageBytes: 4096, buckets: new Map([["key", key]]) }),
  );
  const { problems, revision } = check(rig);
  assert.equal(revision, 6);
  assert.deepEqual(
    problems.map((each) => each.replace(/^page (\d+) at byte (\d+): /, "P: ").slice(0, 44)),
    [
      "P: revision 3.0 has the value of revision 9",
      "P: revision 4.0 is no KeyValue: ".concat(problems[1]!.split("KeyValue: ")[1]!).slice(0, 44),
      "P: revision 6.0 has no user key",
      "P: a key of the bucket `key` is no revision",
    ],
  );
  for (const each of problems) {
    const [, page, byte] = /^page (\d+) at byte (\d+): /.exec(each)!;
    assert.equal(Number(byte), Number(page) * 4096);
  }
});

test("changes may be missing up to the last compaction, and no later ones", () => {
  const ids = [3, 7, 8, 8].map((main, at) => ({ main, sub: at === 3 ? 2 : 0 }));
  const key = ids.map(({ main, sub }) => {
    const put = { key: Buffer.from("a"), modRevision: main };
    return change(main, encodeKeyValueToBytes({ ...createKeyValue(), ...put }), sub);
  });
  const rig = newRig();
  const buckets = new Map([["key", key]]);
  writeFile(rig.disk, "/snap", buildDatabase({ pageBytes: 4096, buckets }));
  const gaps = (compacted: number): string[] =>
    check(rig, new Set(), compacted).problems.map((each) => each.split("missing before ")[1]!);
  assert.deepEqual(gaps(8), []);
  assert.deepEqual(gaps(6), ["revision 8.2"]);
  assert.deepEqual(gaps(5), ["revision 7.0", "revision 8.2"]);
  assert.deepEqual(gaps(-1), ["revision 3.0", "revision 7.0", "revision 8.2"]);
});

test("malformed member JSON is reported", () => {
  const rig = newRig();
  const members = [{ key: Buffer.from("a1"), value: Buffer.from("{") }];
  const buckets = new Map(Object.entries({ key: [], members }));
  writeFile(rig.disk, "/snap", buildDatabase({ pageBytes: 4096, buckets }));
  assert.match(check(rig).problems.join(), /^bucket members, key a1: /);
});

test("the file that etcd creates in place of a lost database is not sound", () => {
  const rig = newRig();
  const buckets = new Map([["meta", []]]);
  writeFile(rig.disk, "/snap", buildDatabase({ pageBytes: 4096, buckets }));
  assert.match(check(rig).problems.join(), /^the bucket `key` is missing/);
});

test("the tombstone of the empty key, which a sharded cluster may store, is no problem", () => {
  const { key, value } = change(2, Uint8Array.of(0x0a, 0));
  const rig = newRig();
  const buckets = new Map([["key", [{ key: Uint8Array.of(...key, 0x74), value }]]]);
  writeFile(rig.disk, "/snap", buildDatabase({ pageBytes: 4096, buckets }));
  assert.deepEqual(check(rig).problems, []);
});
