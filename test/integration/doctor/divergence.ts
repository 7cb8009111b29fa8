/** Makes the data of one member of a running cluster differ from that of the others. */
import assert from "node:assert/strict";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { Client } from "../../../src/client/index.ts";
import { NodeDisk } from "../../../src/platform/node/disk.ts";
import { openBolt } from "../../../src/storage/bolt/tree/bolt-backend.ts";
import { idle } from "../../compat/bolt/churn.ts";
import type { Process } from "../../compat/cluster/processes.ts";
import { type Clinic, eventually } from "./clinic.ts";

function databaseOf({ dataDir }: Process): string {
  return `${dataDir}/member/snap/db`;
}

/** Waits until a member has applied all that the cluster has acknowledged. */
export async function caughtUp({ endpoint }: Process): Promise<void> {
  using client = new Client({ endpoints: endpoint, timeoutMs: 2000 });
  await eventually(() => client.kv.get("a"));
}

/**
 * Lets an etcd member skip `count` puts, as the bug of etcd 3.5.0 to 3.5.2 did: its file claims
 * entries that it does not have. Nothing else may write meanwhile.
 */
export async function skipEntries(clinic: Clinic, at: number, count: number): Promise<void> {
  const victim = clinic.member(at);
  await caughtUp(victim);
  await clinic.cluster.end(victim, "SIGTERM");
  const other = clinic.member(at === 0 ? 1 : 0);
  await caughtUp(other);
  using client = new Client({ endpoints: other.endpoint });
  for (let put = 0; put < count; put++) await client.kv.put(`skipped/${put}`, "");
  const index = Buffer.alloc(8);
  index.writeBigUInt64BE(BigInt((await client.maintenance.status()).raftIndex));
  const backend = openBolt({
    disk: new NodeDisk(),
    path: databaseOf(victim),
    onFailure: assert.fail,
  });
  backend.put("meta", Buffer.from("consistent_index"), index);
  backend.commit();
  await idle(backend);
  backend.close();
  clinic.cluster.launch(victim);
  await caughtUp(victim);
}

/** Puts a key, and changes its value in the file of one etcd member. All revisions stay equal. */
export async function changeValue(clinic: Clinic, at: number): Promise<void> {
  const victim = clinic.member(at);
  await eventually(() => clinic.client.kv.put("changed", "the right value"));
  await caughtUp(victim);
  await clinic.cluster.end(victim, "SIGTERM");
  const before = readFileSync(databaseOf(victim), "latin1");
  assert.ok(before.includes("the right value"));
  writeFileSync(databaseOf(victim), before.replaceAll("the right", "the wrong"), "latin1");
  // With its checksums, a Skein member would notice the change.
  rmSync(`${victim.dataDir}/member/db.sums`, { force: true });
  clinic.cluster.launch(victim);
  await caughtUp(victim);
}
