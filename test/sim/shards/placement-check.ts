import {
  leadingUint32,
  SPACES_BUCKET,
  uint32Bytes,
} from "../../../src/shards/store/space-backend.ts";
import type { SimMember } from "../sim-member.ts";
import { shardingOf } from "./world.ts";

/**
 * What is wrong with the placement of a cluster whose `members` all run, or null. Each shard must
 * have all its replicas, on members that are not drained, evenly spread, and no data may be left
 * elsewhere. Three or five members must vote.
 */
export function placementProblem(members: readonly SimMember[], shards: number): string | null {
  const idOf = ({ replica }: SimMember): bigint => replica.start.memberId;
  const { placement } = shardingOf(members[0]!.host);
  const usable = members.filter((member) => !placement.isDrained(idOf(member)));
  if (placement.moves.size > 0) return `shards ${[...placement.moves.keys()].join()} move`;
  for (let shard = 0; shard < shards; shard += 1) {
    const holders = members.filter(({ host }) => shardingOf(host).node.raft.status(shard));
    const ids = holders.map(idOf).sort((a, b) => (a < b ? -1 : 1));
    const placed = placement.replicasOf(shard);
    if (ids.length !== Math.min(placement.replicasWanted, usable.length)) {
      return `shard ${shard} has ${ids.length} replicas`;
    }
    for (const holder of holders) {
      const { voters, isMoving, leader } = shardingOf(holder.host).node.raft.status(shard)!;
      const isPlaced = usable.includes(holder) && placed.includes(idOf(holder));
      if (!isPlaced || isMoving || String(voters) !== String(ids))
        return `shard ${shard} is misplaced`;
      if (leader !== placed[0]) return `shard ${shard} lacks its preferred leader`;
    }
  }
  const loads = usable.map(({ host }) => shardingOf(host).node.raft.groups().length);
  if (Math.max(...loads) - Math.min(...loads) > 1) return `the members hold ${loads.join()} shards`;
  if (members.some(hasStrayData)) return "a member keeps data of a shard that it does not hold";
  const { voters } = members[0]!.replica.membership.confState();
  const isRight = usable.length < 3 || voters.length === (usable.length >= 5 ? 5 : 3);
  return isRight ? null : `${voters.length} members vote`;
}

function hasStrayData({ host }: SimMember): boolean {
  const { node, database } = shardingOf(host);
  const used = node.raft.groups().map((shard) => database.open(shard).space);
  const cursor = database.backend.cursor(SPACES_BUCKET);
  while (cursor.next()) {
    const space = leadingUint32(cursor.key);
    if (!used.includes(space)) return true;
    cursor.seek(uint32Bytes(space + 1));
  }
  return false;
}
