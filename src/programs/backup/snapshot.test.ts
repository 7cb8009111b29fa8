import assert from "node:assert/strict";
import { test } from "node:test";
import { openEtcdSnapshot } from "./snapshot.ts";
import { FakeEtcd, pointAfter } from "./testing/fake-etcd.ts";

/** Opens a snapshot of a member at revision 2, which is at `revision` when it sends it. */
async function open(revision: number, compacted = 0) {
  using etcd = Object.assign(new FakeEtcd(["a=1", "a=2", "a=3"]), { revision: 2, compacted });
  async function* snapshot() {
    assert.ok(etcd.seen.isPinned);
    etcd.revision = revision;
    yield { blob: Uint8Array.of(1) };
  }
  Object.assign(etcd.session.client, { maintenance: { snapshot } });
  return await openEtcdSnapshot(etcd.session);
}

test("a watch begins before etcd's snapshot, and only later revisions are promised", async () => {
  const proof = { keys: pointAfter(["a=1"]).proof!.keys, marks: [[2, 0]] };
  assert.partialDeepStrictEqual(await open(4), {
    isWatched: true,
    isSharded: false,
    start: { index: 4, revision: 4 },
    end: { index: 2, revision: 2, proof },
  });
});

test("a compaction costs etcd's snapshot its proof, and a rollback fails it", async () => {
  const { keys, end } = await open(4, 3);
  assert.equal(keys, null);
  assert.equal(end.proof, undefined);
  await assert.rejects(open(1), /fallen from 2 to 1/);
});
