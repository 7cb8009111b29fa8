import assert from "node:assert/strict";
import type { MemberConfig } from "../../../src/replica/config.ts";
import type { ShardedKeySpace } from "../../../src/shards/api/sharded-key-space.ts";
import type { LogTuning } from "../../../src/shards/node/shard-node.ts";
import type { GroupState } from "../../../src/shards/protocol/group-state.ts";
import { adoptLayout, controlConfig, Sharding } from "../../../src/shards/sharding.ts";
import { ClusterWorld } from "../cluster/world.ts";
import type { SimMember } from "../sim-member.ts";

interface Shape {
  readonly members: number;
  readonly config: Partial<MemberConfig> & { readonly shards: number };
  readonly shardLogTuning?: LogTuning;
  readonly diskMs?: { readonly min: number; readonly max: number };
}

/** A sharded cluster of whole members in virtual time. It is not started yet. */
export function shardedWorld(seed: number, { members, ...shape }: Shape): ClusterWorld {
  const { shardLogTuning = { segmentBytes: 256 * 1024 } } = shape;
  const world = new ClusterWorld(seed, members, shape);
  world.tuning = {
    walSegmentBytes: 64 * 1024,
    shards: {
      adoptLayout,
      controlConfig,
      newProvider: (options) => new Sharding(options, shardLogTuning),
    },
  };
  return world;
}

/** What `--shards` adds to the process of a member. */
export function shardingOf(host: SimMember["host"]): Sharding {
  return host.keySpaces as Sharding;
}

/** The shards that a member holds, by number. */
export function groupsOf({ host }: SimMember): Map<number, GroupState> {
  const { raft } = shardingOf(host).node;
  return new Map(raft.groups().map((shard) => [shard, raft.stateMachine(shard)!.state]));
}

/** The sharded key space of a member's present control replica. */
export function keySpaceOf({ replica }: SimMember): ShardedKeySpace {
  return replica.keySpace as ShardedKeySpace;
}

/** Splits the groups of a running cluster until each has one shard, whatever its members. */
export function splitAll(world: ClusterWorld): void {
  const { splitter, sequencer } = keySpaceOf(world.newLeader().member!);
  const isDone = (): boolean => {
    const large = sequencer.ledger.routing.table.ranges.find(({ first, end }) => end - first > 1);
    if (large !== undefined) splitter.split(large.group);
    return large === undefined;
  };
  assert.ok(world.clock.runUntil(isDone, 30_000));
}
