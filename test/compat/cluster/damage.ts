import { readFileSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import type { Client } from "../../../src/client/index.ts";
import { waitFor } from "../../until.ts";
import type { Maker, Process, ProcessCluster } from "./processes.ts";
import { ask as askWithin, CALL_MS, leaderOf } from "./raft-snapshots.ts";

/** The cluster of this test: one Skein and two etcds. */
export const DAMAGE_MAKERS: readonly Maker[] = ["skein", "etcd", "etcd"];
/**
 * Flags that make the leader compare the members' hashes after each compaction. In that check the
 * majority is right, whichever member leads.
 */
export const DAMAGE_FLAGS = [
  "--feature-gates",
  "CompactHashCheck=true",
  "--compact-hash-check-time",
  "500ms",
];
const VALUE = "as it was written";
const DAMAGED = "as it is not now!";

/**
 * Changes a value in one member's database file and expects an alarm for that member. Does so with
 * an etcd while Skein leads, and with Skein while an etcd leads. Returns a summary.
 */
export async function findDamaged(cluster: ProcessCluster): Promise<string> {
  const [skein, etcd, other] = cluster.members as [Process, Process, Process];
  await waitFor("a leader", () => leaderOf(cluster.members));
  await ask(etcd, (client) => client.kv.put("precious", VALUE));
  await findOne(cluster, { damaged: etcd, leader: skein });
  await findOne(cluster, { damaged: skein, leader: other });
  return "the alarm named who was damaged, a Skein and an etcd";
}

async function findOne(
  cluster: ProcessCluster,
  { damaged, leader }: { readonly damaged: Process; readonly leader: Process },
): Promise<void> {
  await waitFor(`${leader.name} as the leader`, () => lead(cluster, leader));
  const { memberId } = (await ask(damaged, (client) => client.maintenance.status())).header;
  await cluster.end(damaged, "SIGTERM");
  rewrite(damaged, VALUE, DAMAGED);
  cluster.launch(damaged);
  await waitFor(`${damaged.name} again`, async () => (await valueAt(damaged)) === DAMAGED);
  const { revision } = (await ask(leader, (client) => client.kv.put("next", "1"))).header;
  await ask(leader, (client) => client.kv.compact(revision));
  const named = await waitFor(`an alarm for ${damaged.name}`, async () => {
    const { alarms } = await ask(leader, (client) => client.maintenance.alarmList());
    const ids = alarms.map(({ memberID }) => memberID);
    return ids.includes(memberId) && ids;
  });
  // An alarm may also name member 0: when another member had not compacted yet.
  const wrong = named.filter((id) => id !== memberId && id !== 0n);
  if (wrong.length > 0)
    throw new Error(`the alarm names ${wrong.join(", ")}, not only ${memberId}`);
  const refusal = await ask(damaged, (client) => client.kv.put("a", "b")).then(
    () => "nothing",
    (error: unknown) => String(error),
  );
  if (!refusal.includes("corrupt cluster")) throw new Error(`a write is refused with: ${refusal}`);
  await cluster.end(damaged, "SIGTERM");
  rewrite(damaged, DAMAGED, VALUE);
  cluster.launch(damaged);
  await waitFor("writes again", async () => {
    await ask(leader, (client) => client.maintenance.alarmDisarm({ memberID: 0n, alarm: 0 }));
    return ask(damaged, (client) => client.kv.put("a", "b")).then(() => true);
  });
}

/** Asks the leader to hand over to `wanted`. Returns true once `wanted` leads. */
async function lead(cluster: ProcessCluster, wanted: Process): Promise<boolean> {
  const leader = await leaderOf(cluster.members);
  if (leader === null || leader === wanted) return leader === wanted;
  const { header } = await ask(wanted, (client) => client.maintenance.status());
  await ask(leader, (client) => client.maintenance.moveLeader(header.memberId));
  return false;
}

async function valueAt(member: Process): Promise<string> {
  const found = await ask(member, (client) => client.kv.get("precious", { serializable: true }));
  return new TextDecoder().decode(found?.value);
}

/**
 * Replaces text in the member's database file, as a bad disk might. The file with Skein's page
 * checksums is removed, since it would reveal the change.
 */
function rewrite({ dataDir }: Process, from: string, to: string): void {
  const file = path.join(dataDir, "member", "snap", "db");
  const bytes = readFileSync(file);
  let at = bytes.indexOf(from);
  if (at < 0) throw new Error(`${file} does not have "${from}"`);
  for (; at >= 0; at = bytes.indexOf(from, at)) bytes.write(to, at);
  writeFileSync(file, bytes);
  rmSync(path.join(dataDir, "member", "db.sums"), { force: true });
}

function ask<T>(member: Process, call: (client: Client) => Promise<T>): Promise<T> {
  return askWithin(member, CALL_MS, call);
}
