/** The shards of a sharded cluster. */
import { skeinCall } from "./cluster.ts";

/** The gateway leaves out fields that are zero, false or empty. */
export interface ShardStatus {
  readonly shard_count?: number;
  readonly replica_count: number;
  readonly members: readonly ShardMember[];
  readonly shards: readonly Shard[];
}

export interface ShardMember {
  readonly ID: string;
  readonly name?: string;
  readonly reachable?: boolean;
  readonly replicas?: number;
  readonly leaders?: number;
  readonly keys?: string;
  readonly drained?: boolean;
  readonly zone?: string;
}

export interface Shard {
  readonly shard?: number;
  readonly leader?: string;
  readonly members: readonly string[];
  readonly available?: readonly string[];
  readonly moving?: boolean;
  readonly group?: number;
  readonly group_keys?: string;
}

/** A Raft group, with the fields that all its shards have in common. */
export interface ShardGroup extends Shard {
  readonly shardCount: number;
  /** Such as `0–41`. */
  readonly range: string;
}

/** `shards` must be ascending, and have all shards of their groups. */
export function groupsOf(shards: readonly Shard[]): ShardGroup[] {
  const firsts = shards.filter(({ group }, at) => at === 0 || group !== shards[at - 1]!.group);
  return firsts.map((each) => {
    const shardCount = shards.filter(({ group }) => group === each.group).length;
    const first = each.shard ?? 0;
    const range = shardCount === 1 ? String(first) : `${first}–${first + shardCount - 1}`;
    return { ...each, shardCount, range };
  });
}

/** Null if the cluster has no shards. @throws ApiError */
export async function shardStatus(): Promise<ShardStatus | null> {
  const status = await skeinCall<ShardStatus>("shards/status", { all: true });
  return status?.shard_count === undefined ? null : status;
}
