// Which shard holds a key: a hash of the key, or by a rule, of its first path segments.

import { crc32c } from "../../base/crc32c.ts";
import { compareBytes } from "../../base/text.ts";
import { createRules, type Rule, type Rules } from "../../proto/gen/shardpb.ts";
import type { RequestError } from "../../state/kv/errors.ts";

const SLASH = 0x2f;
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
 * Invariant: every change from `rules.since` on is stored in the shard that `shardOf` names.
 */
export class Routing {
  /** The numbers of all shards, ascending from 0. */
  readonly all: readonly number[];
  readonly rules: Readonly<Rules>;

  constructor(shards: number, rules = createRules()) {
    this.all = Array.from({ length: shards }, (_, shard) => shard);
    this.rules = rules;
  }

  shardOf(key: Uint8Array): number {
    const end = directoryEnd(key, this.#ruleOf(key));
    // A CRC is linear, so similar keys would share its low bits. The product mixes all of them.
    const hash = Math.imul(crc32c(end < 0 ? key : key.subarray(0, end)), 0x9e3779b1) >>> 0;
    return Math.floor((hash / 2 ** 32) * this.all.length);
  }

  /** The shards that may hold any of `keys`, or changes of them from `revision` on; ascending. */
  shardsOf(keys: Keys, revision = Number.POSITIVE_INFINITY): readonly number[] {
    const isLocal = revision >= this.rules.since && (isOneKey(keys) || this.#isInDirectory(keys));
    return isLocal ? [this.shardOf(keys.key)] : this.all;
  }

  /** True if setting `rule` would change nothing. */
  has({ prefix, segments }: Rule): boolean {
    const known = this.rules.list.find((each) => compareBytes(each.prefix, prefix) === 0);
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
    return new Routing(this.all.length, { list, since, changes: this.rules.changes + 1 });
  }

  #without(prefix: Uint8Array): Rule[] {
    return this.rules.list.filter((each) => compareBytes(each.prefix, prefix) !== 0);
  }

  #ruleOf(key: Uint8Array): Rule | undefined {
    return this.rules.list.find(({ prefix }) => startsWith(key, prefix));
  }

  #isInDirectory({ key, rangeEnd }: Keys): boolean {
    const rule = this.#ruleOf(key);
    const end = directoryEnd(key, rule);
    if (end < 0) return false;
    // All keys that begin with these bytes have the same rule and the same hash.
    const common = key.subarray(0, Math.max(end + 1, rule!.prefix.length));
    if (startsWith(rangeEnd!, common)) return true;
    const isNext = rangeEnd!.length === common.length && rangeEnd!.at(-1) === common.at(-1)! + 1;
    return isNext && startsWith(rangeEnd!, common.subarray(0, -1));
  }
}

/** The position of the slash after the rule's segments; -1 if there is none. */
function directoryEnd(key: Uint8Array, rule: Rule | undefined): number {
  if (rule === undefined) return -1;
  let at = 0;
  for (let left = rule.segments; left > 0 && at >= 0; left -= 1) at = key.indexOf(SLASH, at + 1);
  return at;
}

function startsWith(bytes: Uint8Array, prefix: Uint8Array): boolean {
  return bytes.length >= prefix.length && prefix.every((byte, at) => byte === bytes[at]);
}
