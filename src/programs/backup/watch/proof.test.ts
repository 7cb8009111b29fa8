import assert from "node:assert/strict";
import { test } from "node:test";
import { relationAt, relationOf } from "../history.ts";
import { openEtcdSnapshot } from "../snapshot.ts";
import { backupOf, pointAt } from "../testing/backups.ts";
import { FakeEtcd, pointAfter } from "../testing/fake-etcd.ts";

const POINT = pointAfter(["a=1", "b=1", "b=2 c=1", "c z=1"]);

for (const [what, history, compacted, relation] of [
  ["the same changes", "a=1,b=1,b=2 c=1,c z=1", 0, "same"],
  ["later changes too", "a=1,b=1,b=2 c=1,c z=1,a=2", 0, "same"],
  ["a compaction within the backup", "a=1,b=1,b=2 c=1,c z=1,a", 3, "same"],
  ["a compaction at the backup's end", "a=1,b=1,b=2 c=1,c z=1,a", 5, "same"],
  ["a compaction at the next revision", "a=1,b=1,b=2 c=1,c z=1,a", 6, "unknown"],
  ["a lower revision", "a=1,b=1,b=2 c=1", 0, "other"],
  ["another old value, and the same last write", "a=2,b=1,b=2 c=1,c z=1,a", 5, "other"],
  ["another lease", "a=1@7,b=1,b=2 c=1,c z=1", 5, "other"],
  ["the same values from other revisions", "b=1,a=1,b=2 c=1,c z=1", 5, "other"],
  ["one more key", "a=1 d=1,b=1,b=2 c=1,c z=1", 5, "other"],
  ["the same keys after other changes", "a=1,b=9,b=2 c=1,c z=1", 0, "other"],
  ["other changes just after a compaction", "a=1,b=9,b=2 c=1,c z=1", 2, "other"],
  ["only another last deletion", "a=1,b=1,b=2 d=1,d z=1", 4, "other"],
] as const) {
  test(`the history of a member with ${what} is ${relation}`, async () => {
    using etcd = new FakeEtcd(history.split(","));
    etcd.compacted = compacted;
    assert.equal(await relationAt(etcd.session, "c1", POINT), relation);
    assert.ok(etcd.seen.isPinned);
    const previous = backupOf(1, 1, { isWatched: true });
    assert.equal(await relationOf(etcd.session, previous, backupOf(9, 9), POINT), relation);
  });
}

test("another cluster, a missing digest and a failed watch never count as a proof", async () => {
  using etcd = new FakeEtcd(["a=1"]);
  const point = pointAfter(["a=1"]);
  assert.equal(await relationAt(etcd.session, "c2", point), "other");
  assert.equal(await relationAt(etcd.session, "c1", pointAt(2)), "unknown");
  etcd.responses = [];
  await assert.rejects(relationAt(etcd.session, "c1", point), /ended the watch/);
});

test("a backup neither begins nor continues through a gRPC proxy", async () => {
  using etcd = new FakeEtcd(["a=1"]);
  etcd.memberId = 0n;
  await assert.rejects(relationAt(etcd.session, "c1", pointAfter(["a=1"])), /gRPC proxy/);
  await assert.rejects(openEtcdSnapshot(etcd.session), /gRPC proxy/);
});
