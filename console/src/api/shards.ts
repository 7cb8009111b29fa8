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
  readonly keys?: string;
}

/** Null if the cluster has no shards. @throws ApiError */
export async function shardStatus(): Promise<ShardStatus | null> {
  const status = await skeinCall<ShardStatus>("shards/status", { all: true });
  return status?.shard_count === undefined ? null : status;
}
