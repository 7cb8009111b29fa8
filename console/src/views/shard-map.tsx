/** A row for each member, and a column for each group, as wide as its range of shards. */
import { memberName } from "../api/cluster.ts";
import {
  groupsOf,
  type Shard,
  type ShardGroup,
  type ShardMember,
  type ShardStatus,
} from "../api/shards.ts";
import { number, t, type Text } from "../lib/i18n.ts";
import { Badge, Card, Notice, Table } from "../ui/parts.tsx";

/** What a member can be to a group. The names are CSS classes. */
const ROLES = {
  leader: "Leader",
  follower: "Follower",
  moving: "Moving",
  missing: "Missing",
} as const satisfies Record<string, Text>;
/** A notice names at most this many ranges of shards. */
const NAMED_MAX = 20;

function roleOf(shard: Shard, id: string): keyof typeof ROLES | null {
  const isWanted = shard.members.includes(id);
  const isThere = shard.available?.includes(id) === true;
  if (shard.moving && isWanted !== isThere) return "moving";
  if (shard.leader === id) return "leader";
  if (isThere) return "follower";
  return isWanted ? "missing" : null;
}

/** The shards that accept no writes. */
export function leaderless({ shards }: ShardStatus): readonly Shard[] {
  return shards.filter(({ leader }) => leader === undefined);
}

/** Says which shards accept no writes, if there are any. */
export function ShardNotice({ status }: { status: ShardStatus }) {
  const shards = leaderless(status);
  if (shards.length === 0) return null;
  const ranges = groupsOf(shards).map(({ range }) => range);
  const list = ranges.slice(0, NAMED_MAX).join(", ") + (ranges.length > NAMED_MAX ? ", …" : "");
  return (
    <Notice
      tone="bad"
      title={t("{count|shard has|shards have} no leader", { count: shards.length })}
    >
      {t("Writes to these shards fail until most of their members are up: {list}", { list })}
    </Notice>
  );
}

function byName(a: ShardMember, b: ShardMember): number {
  return memberName(a).localeCompare(memberName(b), "en", { numeric: true });
}

function Row({ member, groups }: { member: ShardMember; groups: readonly ShardGroup[] }) {
  const figure = (value = 0): string => (member.reachable ? number(value) : "–");
  return (
    <tr>
      <td class="nowrap">
        <strong>{memberName(member)}</strong> <small class="muted">{member.zone}</small>{" "}
        {member.drained && <Badge>{member.replicas ? t("Draining") : t("Drained")}</Badge>}
      </td>
      <td class="right">{number(member.replicas ?? 0)}</td>
      <td class="right">{figure(member.leaders)}</td>
      <td class="right">{figure(Number(member.keys ?? 0))}</td>
      <td class="shard-cells">
        <div aria-hidden="true">
          {groups.map((each) => {
            const role = roleOf(each, member.ID);
            const values = {
              group: String(each.group ?? 0),
              range: each.range,
              keys: Number(each.group_keys ?? 0),
            };
            const title = t("Group {group}, shards {range}: {keys|key|keys}", values);
            return (
              <i
                class={role ?? ""}
                style={{ flexGrow: String(each.shardCount) }}
                title={role ? `${title} · ${t(ROLES[role])}` : title}
              />
            );
          })}
        </div>
      </td>
    </tr>
  );
}

export function ShardMap({ status }: { status: ShardStatus }) {
  const { members, shards, replica_count: wanted } = status;
  const count = shards.filter(({ available = [] }) => available.length < wanted).length;
  const tools = (
    <>
      {count > 0 && <Badge tone="warn">{t("{count} with too few replicas", { count })}</Badge>}
      {Object.entries(ROLES).map(([role, label]) => (
        <small class="shard-legend muted">
          <i class={role} /> {t(label)}
        </small>
      ))}
    </>
  );
  const groups = groupsOf(shards);
  const figures = [t("Replicas"), t("Leaders"), t("Keys")].map((text) => `>${text}`);
  return (
    <Card title={t("{count|shard|shards}", { count: shards.length })} tools={tools}>
      <Table head={[t("Member"), ...figures, t("Shard map")]}>
        {members.toSorted(byName).map((member) => (
          <Row key={member.ID} member={member} groups={groups} />
        ))}
      </Table>
    </Card>
  );
}
