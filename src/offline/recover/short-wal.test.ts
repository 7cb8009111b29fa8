// An intact database that is ahead of its WAL. Nothing in the log confirms its last commits.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Cluster } from "./testing/cluster.ts";
import { type Files, recovered } from "./testing/directory.ts";
import { Layout, PAGE_BYTES } from "./testing/pages.ts";
import { fill, Recording, stateText } from "./testing/recording.ts";
import {
  addUser,
  compact,
  del,
  deleteUser,
  enableAuth,
  grant,
  put,
  revoke,
  txn,
} from "./testing/requests.ts";

async function assertPartial(member: Recording, files: Files) {
  const report = await recovered(member, files, { allowsPartial: true });
  assert.equal(report.verdict, "partial");
  return report;
}

test("keys that were deleted and compacted after the end of the WAL stay deleted", async () => {
  const member = fill(new Recording(), 30);
  const wal = member.wal();
  member.send(del("key3"), del("key20"));
  fill(member, 10, "later").send(compact(member.revision));
  // Later commits overwrite the free pages with the deleted keys.
  for (let count = 0; count < 5; count += 1) fill(member, 20, `late ${count}`).commit();
  const report = await recovered(member, { db: member.commit(), wal }, { allowsPartial: true });
  assert.equal(report.verdict, "partial", "the files of a clone would look the same");
  assert.equal(report.state, stateText(member.state));
});

function historyWith(key: string): Recording {
  const history = fill(new Recording(), 30);
  history.send(put(key, "1"), put("same", "1"));
  return history;
}

test("a compaction past the WAL does not make the database of a clone consistent", async () => {
  const clone = fill(historyWith("foreign"), 30, "later");
  clone.send(compact(clone.revision));
  for (let count = 0; count < 5; count += 1) fill(clone, 20, `late ${count}`).commit();
  for (const write of [put("own", "1"), txn([put("own", "1")], 0), del("key2")]) {
    const original = fill(new Recording(), 30);
    original.send(write, put("same", "1"));
    await assertPartial(clone, { db: clone.commit(), wal: original.wal() });
  }
});

test("a compaction within the WAL does not explain a write that the database lacks", async () => {
  const member = historyWith("acknowledged");
  const fork = historyWith("foreign");
  fill(fork, 30, "later").send(compact(2));
  const report = await assertPartial(fork, { db: fork.commit(), wal: member.wal() });
  assert.match(report.state, /^acknowledged /mu);
});

test("far ahead of the WAL, an older page of users or of a value is not believed", async () => {
  const member = new Recording();
  for (let at = 0; at < 30; at++) member.send(addUser(`user${at}`));
  const old = new Layout(fill(member, 20).commit());
  const wal = member.wal();
  member.send(deleteUser("user1"));
  const now = new Layout(fill(member, 60, "more").commit());
  const db = now.replaced(now.rootOf("authUsers"), old, old.rootOf("authUsers"));
  await assertPartial(member, { db, wal });

  const other = fill(new Recording(), 20);
  const shortWal = other.wal();
  for (let at = 0; at < 12; at++) other.send(put(`long${at}`, `${at % 10}`.repeat(5 * PAGE_BYTES)));
  const damaged = Buffer.from(other.commit());
  const block = Math.ceil(damaged.lastIndexOf("5".repeat(5 * PAGE_BYTES)) / PAGE_BYTES);
  damaged.fill("x", block * PAGE_BYTES, (block + 1) * PAGE_BYTES);
  await assertPartial(other, { db: damaged, wal: shortWal });
});

for (const choosesIds of [false, true]) {
  test(`beyond the WAL, an older page of leases is doubted (chosen: ${choosesIds})`, async () => {
    const member = new Recording();
    const ids: bigint[] = [];
    for (let at = 0; at < 70; at++) {
      ids.push(choosesIds ? BigInt(at + 1) : member.nextRequestId);
      member.send(grant(ids.at(-1)!));
    }
    const old = new Layout(fill(member, 20).commit());
    const wal = member.wal();
    member.send(revoke(ids[0]!));
    const now = new Layout(fill(member, 60, "more").commit());
    const db = now.replaced(now.rootOf("lease"), old, old.rootOf("lease"));
    await assertPartial(member, { db, wal });
    const whole = await assertPartial(member, { db: now.bytes, wal });
    assert.equal(whole.state, stateText(member.state), "no free page brings a lease back");
  });
}

test("a doubt about the page of the leases does not cost the last seconds unasked", async () => {
  const member = new Cluster();
  for (let at = 0; at < 70; at++) member.send(grant(member.nextRequestId));
  const wal = member.pad(30).renew(0).wal();
  const report = await recovered(member, { db: member.pad(60).renew(5).commit(), wal });
  assert.equal(report.output, null);
  assert.equal(report.choice?.recommended, "later");
});

test("users from before most keys are not proven, and the report says so", async () => {
  const member = fill(new Recording(), 30);
  const old = new Layout(member.commit());
  const wal = member.wal();
  member.send(...enableAuth());
  const now = new Layout(fill(member, 150, "secret").commit());
  // The old commit, and the later leaves without any later list.
  const end = old.bytes.length / PAGE_BYTES;
  const leaves = now.leaves.map(({ id }, at) => now.page(id, end + at));
  const report = await assertPartial(member, { db: Buffer.concat([old.bytes, ...leaves]), wal });
  assert.match(report.state, /^secret149 /mu);
  assert.equal(report.hasLostUsers, true);
  assert.equal(report.properties.find(({ name }) => name === "users")?.status, "unknown");
});
