/** The faults under Kubernetes. Each checks that it has had its effect. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { until } from "../../../test/until.ts";
import { CLOUD_SYNC_MS } from "../../latency/rows.ts";
import { type HostedMember, leaderOf } from "../cluster.ts";
import { hangDisk } from "../faults.ts";
import { fragment } from "../fill.ts";
import { cutOff, reconnect } from "../network.ts";

/** A hung disk holds one sync of each file that is in use. A healthy one gets ten in a second. */
const HUNG_SYNCS_MAX = 10;
const FILL_VALUE_BYTES = 10_000;
/** Half of a fragmented file is free, so its data takes less than this share of it. */
const DATA_SHARE_MAX = 0.75;
const FILE_BYTES = "etcd_mvcc_db_total_size_in_bytes";
const USED_BYTES = "etcd_mvcc_db_total_size_in_use_in_bytes";

/** The members, by their part in a fault. */
export interface FaultRoles {
  readonly sick: HostedMember;
  readonly healthy: readonly HostedMember[];
}

/** One row of the benchmark. */
export interface KubernetesFault {
  /** The name for `--faults`. */
  readonly name: string;
  readonly title: string;
  /** The role of the sick member when the fault begins. */
  readonly role: "leader" | "follower";
  /** True if the API server reaches the members through `skein grpc-proxy`. */
  readonly isProxied?: boolean;
  /** Runs before the load begins. */
  prepare?(members: readonly HostedMember[], defragMb: number): Promise<void>;
  /** Causes the fault, and ends it. @throws AssertionError if it was not triggered. */
  run(roles: FaultRoles, faultMs: number): Promise<void>;
}

function assertTriggered(isTriggered: boolean, problem: string): void {
  assert(isTriggered, `the fault was not triggered: ${problem}`);
}

async function assertHealthyLeader({ healthy }: FaultRoles): Promise<void> {
  const statuses = await Promise.all(healthy.map((member) => member.status()));
  const hasLeader = statuses.some(({ isLeader }) => isLeader);
  assertTriggered(hasLeader, "no healthy member leads");
}

async function kill(roles: FaultRoles, faultMs: number): Promise<void> {
  roles.sick.signal("SIGKILL");
  await sleep(faultMs);
  await assertHealthyLeader(roles);
  await roles.sick.restart();
}

async function freeze(roles: FaultRoles, faultMs: number): Promise<void> {
  roles.sick.signal("SIGSTOP");
  await sleep(faultMs);
  await assertHealthyLeader(roles);
  roles.sick.signal("SIGCONT");
}

async function cut(roles: FaultRoles, faultMs: number): Promise<void> {
  const { sick } = roles;
  cutOff(sick.host);
  await sleep(faultMs);
  await assertHealthyLeader(roles);
  assertTriggered((await sick.metric("etcd_server_has_leader")) === 0, "the member has a leader");
  reconnect(sick.host);
}

async function hang({ sick }: FaultRoles, faultMs: number): Promise<void> {
  // The count ends early, because the member catches up with many syncs.
  const [, { length }] = await Promise.all([
    hangDisk(sick, faultMs),
    sick.syncsDuring(() => sleep(faultMs / 2)),
  ]);
  assertTriggered(length <= HUNG_SYNCS_MAX, `the member has begun ${length} syncs`);
  assertTriggered(length > 0, "the member has begun no sync");
}

async function fragmentAll(members: readonly HostedMember[], megabytes: number): Promise<void> {
  await fragment(members, { megabytes, valueBytes: FILL_VALUE_BYTES, hasOtherWriters: true });
  for (const member of members) {
    const isCompacted = async () =>
      (await member.metric(USED_BYTES)) < DATA_SHARE_MAX * (await member.metric(FILE_BYTES));
    await until(isCompacted, { what: "free space in the database", intervalMs: 500 });
  }
}

async function defragment({ sick }: FaultRoles): Promise<void> {
  const bytesMax = DATA_SHARE_MAX * (await sick.metric(FILE_BYTES));
  sick.delaySyncs(CLOUD_SYNC_MS);
  await sick.defragment();
  sick.delaySyncs(0);
  assertTriggered((await sick.metric(FILE_BYTES)) < bytesMax, "the database has not shrunk");
}

/** All faults. The defragmentation is last, because its data stays in the cluster. */
export const KUBERNETES_FAULTS: readonly KubernetesFault[] = [
  { name: "follower-hang", title: "A follower's disk hangs", role: "follower", run: hang },
  { name: "follower-cut", title: "A follower is cut off", role: "follower", run: cut },
  { name: "cut", title: "The leader is cut off", role: "leader", run: cut },
  { name: "freeze", title: "The leader freezes", role: "leader", run: freeze },
  {
    name: "proxy-follower-freeze",
    title: "A follower freezes behind Skein's proxy",
    role: "follower",
    isProxied: true,
    run: freeze,
  },
  {
    name: "proxy-freeze",
    title: "The leader freezes behind Skein's proxy",
    role: "leader",
    isProxied: true,
    run: freeze,
  },
  { name: "kill", title: "The leader is killed", role: "leader", run: kill },
  {
    name: "defrag",
    title: "A follower is defragmented",
    role: "follower",
    prepare: fragmentAll,
    run: defragment,
  },
];

/** The number of watchers that a member has. */
export function watchersOf(member: HostedMember): Promise<number> {
  return member.metric("etcd_debugging_mvcc_watcher_total");
}

/** Chooses the member with the most watches, and moves the leadership so that it has `role`. */
export async function assignRoles(
  members: readonly HostedMember[],
  role: KubernetesFault["role"],
): Promise<FaultRoles> {
  const watches = await Promise.all(members.map(watchersOf));
  const most = Math.max(...watches);
  assert(most > 0, "no member has a watch");
  const sick = members[watches.indexOf(most)]!;
  const healthy = members.filter((member) => member !== sick);
  const leader = await leaderOf(members);
  if (role === "leader" && leader !== sick) await leader.moveLeader(sick);
  if (role === "follower" && leader === sick) await leader.moveLeader(healthy[0]!);
  console.log(`The members have ${watches.join(", ")} watches, so m${sick.host} gets the fault.`);
  return { sick, healthy };
}
