// The limits of --shards and --shard-replicas, for the server and for restores.

/** A range asks every shard, so more would only cost. */
const SHARDS_MAX = 1024;
/** The largest Raft group of `consensus/multi`. */
const SHARD_REPLICAS_MAX = 9;

/** Why the values of the two flags are invalid, or null. */
export function shardFlagsProblem(
  shards: number,
  replicas: number,
  hasReplicas: boolean,
): string | null {
  if (shards < 0) return "--shards must not be negative";
  if (shards > SHARDS_MAX) return `--shards must be at most ${SHARDS_MAX}`;
  if (shards === 0 && hasReplicas) return "--shard-replicas needs --shards";
  const isValid = replicas >= 1 && replicas <= SHARD_REPLICAS_MAX;
  return isValid ? null : `--shard-replicas must be from 1 to ${SHARD_REPLICAS_MAX}`;
}
