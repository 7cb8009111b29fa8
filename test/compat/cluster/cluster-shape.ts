// The options `--shards N --members N`, which several suites share.

import assert from "node:assert/strict";
import type { Client } from "../../../src/client/index.ts";

/** For `parseArgs`. */
export const SHAPE_OPTIONS = { shards: { type: "string" }, members: { type: "string" } } as const;

/** The size of a cluster. `shards` is 0 for an ordinary cluster. */
export interface ClusterShape {
  readonly members: number;
  readonly shards: number;
}

/**
 * Asserts that the cluster has this shape. If it has more members than replicas, no member may hold
 * all groups. A range or a watch of a prefix then needs other members, whichever member is called.
 */
export async function assertShape(client: Client, shape: ClusterShape): Promise<void> {
  const { members } = await client.cluster.memberList();
  assert.equal(members.length, shape.members);
  if (shape.shards === 0) return;
  const { shards, replicaCount } = await client.shards.status({ all: true });
  assert.equal(shards.length, shape.shards);
  if (members.length <= replicaCount) return;
  for (const { id, name } of members) {
    const holdsAll = shards.every((shard) => [...shard.members, ...shard.available].includes(id));
    assert.ok(!holdsAll, `member ${name} holds all groups; use more shards or members`);
  }
}
