// Which group holds a key. A hash of the key, or by a rule of its first path segments, chooses a
// shard. Each group has a range of shards.

import { compareBytes } from "../../base/text.ts";
import type { RoutingTable, Rule, ShardRange } from "../../proto/gen/shardpb.ts";
import { directoryEnd, ruleOf, shardOf, startsWith } from "../../proto/shard-hash.ts";
import type { RequestError } from "../../state/kv/errors.ts";

/** Every key is compared with all rules, and each change stores them all. */
const RULES_MAX = 100;
const PREFIX_BYTES_MAX = 1024;

/** The keys that a request names, by etcd's rule for `range_end`. */
export interface Keys {
  readonly key: Uint8Array;
  readonly rangeEnd?: Uint8Array;
}

/** True if `keys` is only `keys.key`: it has no end, or ends at the key that follows it. */
export function isOneKey({ key, rangeEnd }: Keys): boolean {
  if (rangeEnd === undefined || rangeEnd.length === 0) return true;
  const isLonger = key.length > 0 && rangeEnd.length === key.length + 1 && rangeEnd.at(-1) === 0;
  return isLonger && key.every((byte, at) => byte === rangeEnd[at]);
}

/**
 * Immutable. Stored keys depend on its results, so they must be the same in every version.
 *
 * With the rule `/pods/` and 2 segments, `/pods/a/1`, `/pods/a/2/x` and `/pods/a` all have the hash
 * of `/pods/a`. A leading slash ends no segment.
 *
 * Invariant: no prefix begins with another one.
 * Invariant: every change from `table.since` on is stored in the group that `groupOf` names.
 * Invariant: the shards of a group never change. A split replaces the group by two new ones.
 */
export class Routing {
  /** The ids of the groups that have shards, ascending. */
  readonly all: readonly number[];
  readonly table: Readonly<RoutingTable>;
  /** The range of each shard. */
  readonly #ranges: readonly ShardRange[];

  constructor(table: RoutingTable) {
    this.table = table;
    this.all = table.ranges.map(({ group }) => group).sort((a, b) => a - b);
    this.#ranges = table.ranges.flatMap((range) => {
      return Array.from({ length: range.end - range.first }, () => range);
    });
  }

  /** Spreads `shards` evenly over the groups from 0 to `groups`, exclusive, without rules. */
  static even(shards: number, groups: number): Routing {
    const bound = (group: number): number => Math.floor((group * shards) / groups);
    const ranges = Array.from({ length: groups }, (_, group) => {
      return { group, first: bound(group), end: bound(group + 1) };
    });
    return new Routing({ rules: [], changes: 0, since: 0, ranges });
  }

  /** `--shards`. */
  get shards(): number {
    return this.#ranges.length;
  }

  /** The shards of a group; undefined if it has none. */
  rangeOf(group: number): ShardRange | undefined {
    return this.table.ranges.find((range) => range.group === group);
  }

  /** The number of shards in the groups for which `isCounted` holds. */
  countShards(isCounted: (group: number) => boolean): number {
    const counted = this.table.ranges.filter(({ group }) => isCounted(group));
    return counted.reduce((sum, { first, end }) => sum + end - first, 0);
  }

  /** The groups that now have the shards of earlier or present groups, ascending. */
  successorsOf(ranges: readonly ShardRange[]): number[] {
    const groups: number[] = [];
    for (const { first, end } of ranges) {
      for (let at = first; at < end; at = this.#ranges[at]!.end)
        groups.push(this.#ranges[at]!.group);
    }
    return groups.sort((a, b) => a - b);
  }

  groupOf(key: Uint8Array): number {
    return this.#ranges[this.shardOf(key)]!.group;
  }

  shardOf(key: Uint8Array): number {
    return shardOf(key, this.table.rules, this.shards);
  }

  /** The groups that may hold any of `keys`, or changes of them from `revision` on; ascending. */
  groupsOf(keys: Keys, revision = Number.POSITIVE_INFINITY): readonly number[] {
    const isLocal = revision >= this.table.since && (isOneKey(keys) || this.#isInDirectory(keys));
    return isLocal ? [this.groupOf(keys.key)] : this.all;
  }

  /** True if setting `rule` would change nothing. */
  has({ prefix, segments }: Rule): boolean {
    const known = this.table.rules.find((each) => compareBytes(each.prefix, prefix) === 0);
    return (known?.segments ?? 0) === segments;
  }

  /** Why `rule` cannot be set, or null. With 0 segments it removes the rule of its prefix. */
  problemOf({ prefix, segments }: Rule): RequestError | null {
    if (prefix.length === 0 || prefix.length > PREFIX_BYTES_MAX) return "shardRulePrefix";
    if (segments === 0) return null;
    const others = this.#without(prefix);
    const overlaps = (other: Rule): boolean =>
      startsWith(prefix, other.prefix) || startsWith(other.prefix, prefix);
    if (others.some(overlaps)) return "shardRuleOverlap";
    return others.length < RULES_MAX ? null : "shardRulesTooMany";
  }

  /** The routing after a change of a prefix that has no keys or changes from `since` on. */
  with({ prefix, segments }: Rule, since: number): Routing {
    const list = this.#without(prefix);
    if (segments > 0) list.push({ prefix: new Uint8Array(prefix), segments });
    list.sort((a, b) => compareBytes(a.prefix, b.prefix));
    const { ranges, changes } = this.table;
    return new Routing({ rules: list, since, ranges, changes: changes + 1 });
  }

  /** The routing in which `parts` replace `group`; null unless they have exactly its shards. */
  split(group: number, parts: readonly ShardRange[]): Routing | null {
    const ranges = this.table.ranges.flatMap((range) => (range.group === group ? parts : [range]));
    const isValid =
      new Set(ranges.map((range) => range.group)).size === this.all.length - 1 + parts.length &&
      ranges.every(({ first, end }, at) => first === (ranges[at - 1]?.end ?? 0) && first < end) &&
      ranges.at(-1)!.end === this.shards;
    const { rules, since, changes } = this.table;
    return isValid ? new Routing({ rules, since, ranges, changes: changes + 1 }) : null;
  }

  #without(prefix: Uint8Array): Rule[] {
    return this.table.rules.filter((each) => compareBytes(each.prefix, prefix) !== 0);
  }

  #isInDirectory({ key, rangeEnd }: Keys): boolean {
    const rule = ruleOf(key, this.table.rules);
    const end = directoryEnd(key, rule);
    if (end < 0) return false;
    // All keys that begin with these bytes have the same rule and the same hash.
    const common = key.subarray(0, Math.max(end + 1, rule!.prefix.length));
    if (startsWith(rangeEnd!, common)) return true;
    const isNext = rangeEnd!.length === common.length && rangeEnd!.at(-1) === common.at(-1)! + 1;
    return isNext && startsWith(rangeEnd!, common.subarray(0, -1));
  }
}
