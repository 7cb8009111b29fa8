/** The first promise, with real processes. The suites `kill` and `campaign` test it at length. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Process, ProcessCluster } from "../compat/cluster/processes.ts";
import { agree, ask, CALL_MS, leaderOf } from "../compat/cluster/raft-snapshots.ts";
import { waitFor } from "../until.ts";

/** The revision at which the put of each key was acknowledged. */
type Acknowledged = Map<string, number>;

/** Puts ten keys, each with its own name as the value. */
async function putKeys(member: Process, prefix: string, acknowledged: Acknowledged): Promise<void> {
  for (let at = 0; at < 10; at += 1) {
    const key = `key/${prefix}${at}`;
    const { header } = await waitFor(`the put of ${key}`, () =>
      ask(member, CALL_MS, ({ kv }) => kv.put(key, key)),
    );
    acknowledged.set(key, header.revision);
  }
}

async function assertHolds(member: Process, acknowledged: Acknowledged): Promise<void> {
  for (const [key, revision] of acknowledged) {
    const { kvs } = await waitFor(`a read at ${member.name}`, () =>
      ask(member, CALL_MS, ({ kv }) => kv.range(key, { revision })),
    );
    assert.equal(kvs[0]?.modRevision, revision, `${key} at ${member.name}`);
    assert.equal(Buffer.from(kvs[0].value).toString(), key);
  }
}

test("a member that is killed keeps every acknowledged write", async (t) => {
  const cluster = await ProcessCluster.start(["skein"]);
  t.after(() => cluster.stop());
  const member = cluster.members[0]!;
  const acknowledged: Acknowledged = new Map();
  await putKeys(member, "before", acknowledged);
  await cluster.end(member, "SIGKILL");
  cluster.launch(member);
  await assertHolds(member, acknowledged);
});

test("three members lose their leader, go on serving, and bring it up to date", async (t) => {
  const cluster = await ProcessCluster.start(["skein", "skein", "skein"]);
  t.after(() => cluster.stop());
  const { members } = cluster;
  const acknowledged: Acknowledged = new Map();
  for (const member of members) await putKeys(member, member.id, acknowledged);
  const oldLeader = await waitFor("a leader", () => leaderOf(members));
  await cluster.end(oldLeader, "SIGKILL");
  const newLeader = await waitFor("a new leader", () => leaderOf(members));
  await putKeys(newLeader, "after", acknowledged);
  cluster.launch(oldLeader);
  for (const member of members) await assertHolds(member, acknowledged);
  await agree(members, Math.max(...acknowledged.values()));
});
