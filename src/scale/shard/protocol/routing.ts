// Which shard holds a key.

import { crc32c } from "../../../base/crc32c.ts";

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

/** Immutable. Stored keys depend on its results, so they must be the same in every version. */
export class Routing {
  /** The numbers of all shards, ascending from 0. */
  readonly all: readonly number[];

  constructor(shards: number) {
    this.all = Array.from({ length: shards }, (_, shard) => shard);
  }

  shardOf(key: Uint8Array): number {
    // A CRC is linear, so similar keys would share its low bits. The product mixes all of them.
    const hash = Math.imul(crc32c(key), 0x9e3779b1) >>> 0;
    return Math.floor((hash / 2 ** 32) * this.all.length);
  }

  /** The shards that may hold any of `keys`, ascending. */
  shardsOf(keys: Keys): readonly number[] {
    return isOneKey(keys) ? [this.shardOf(keys.key)] : this.all;
  }
}
