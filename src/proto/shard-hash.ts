// The shard of a key, for members and for clients that route. Stored keys depend on the results, so
// they must be the same in every version.
import { crc32c } from "../base/crc32c.ts";
import type { ShardRule } from "./gen/skeinpb.ts";

const SLASH = 0x2f;

/** A number below `shards`, from a hash of the key or, by a rule, of its first path segments. */
export function shardOf(key: Uint8Array, rules: readonly ShardRule[], shards: number): number {
  const end = directoryEnd(key, ruleOf(key, rules));
  // A CRC is linear, so similar keys would share its low bits. The product mixes all of them.
  const hash = Math.imul(crc32c(key, 0, end < 0 ? key.length : end), 0x9e3779b1) >>> 0;
  return Math.floor((hash / 2 ** 32) * shards);
}

/** The rule whose prefix `key` has. */
export function ruleOf(key: Uint8Array, rules: readonly ShardRule[]): ShardRule | undefined {
  for (const rule of rules) if (startsWith(key, rule.prefix)) return rule;
  return undefined;
}

/** The position of the slash after the rule's segments; -1 if there is none. */
export function directoryEnd(key: Uint8Array, rule: ShardRule | undefined): number {
  if (rule === undefined) return -1;
  let at = 0;
  for (let left = rule.segments; left > 0 && at >= 0; left -= 1) at = key.indexOf(SLASH, at + 1);
  return at;
}

/** True if `bytes` begins with `prefix`, or equals it. */
export function startsWith(bytes: Uint8Array, prefix: Uint8Array): boolean {
  return bytes.length >= prefix.length && prefix.every((byte, at) => byte === bytes[at]);
}
