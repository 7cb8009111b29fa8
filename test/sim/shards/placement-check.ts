import type { SimMember } from "../sim-member.ts";
import { shardingOf } from "./world.ts";

const GROUPS_DIR = "data/shards/groups";

/**
 * What is wrong with the placement of a cluster whose `members` all run, or null. Each shard must
 * have all its replicas, on members that are not drained, evenly spread, and no data may be left
 * elsewhere. Three or five members must vote.
 */
export function placementProblem(members: readonly SimMember[]): string | null {
  const idOf = ({ replica }: SimMember): bigint => replica.start.memberId;
  const { placement, ledger } = shardingOf(members[0]!.host);
  const usable = members.filter((member) => !placement.isDrained(idOf(member)));
  if (placement.moves.size > 0) return `shards ${[...placement.moves.keys()].join()} move`;
  const { all, table, shards } = ledger.routing;
  const shareMax = Math.ceil(shards / usable.length);
  if (table.ranges.some(({ first, end }) => end - first > shareMax)) return "a split is due";
  const held = members.flatMap(({ host }) => shardingOf(host).node.raft.groups());
  if (![...placement.groups, ...held].every((it) => all.includes(it))) return "a group is unused";
  for (const shard of all) {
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

function hasStrayData({ host, platform }: SimMember): boolean {
  const { node, files } = shardingOf(host);
  const used = node.raft.groups().map((group) => files.open(group).path);
  const found = platform.disk.listSync(GROUPS_DIR).map((name) => `${GROUPS_DIR}/${name}`);
  return !found.every((path) => used.some((prefix) => path.startsWith(prefix)));
}
