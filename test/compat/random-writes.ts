import type { Prng } from "../../src/base/prng.ts";
import { type Client, ops } from "../../src/client/index.ts";
import { largeValue } from "../value-sizes.ts";

/** The kind of random writes to make. */
export interface WriteMix {
  /** Number of keys. They are called `key 0`, `key 1` and so on; transactions append a letter. */
  readonly keys: number;
  readonly largeValueBytes: number;
  /** One value in this many is large; the others have less than 300 bytes. */
  readonly largeOneIn: number;
  /** The share of values that have 4 KiB to 1 MiB instead. Default: none. */
  readonly anySizeChance?: number;
  /** Number of writes that are in flight at the same time. */
  readonly atOnce: number;
}

/** Makes `count` random writes, rounded up to a multiple of `atOnce`. */
export async function writeAtRandom(
  client: Client,
  prng: Prng,
  count: number,
  mix: WriteMix,
): Promise<void> {
  for (let done = 0; done < count; done += mix.atOnce) {
    await Promise.all(Array.from({ length: mix.atOnce }, () => randomWrite(client, prng, mix)));
  }
}

/** Mostly a put, sometimes a deletion of one or several keys, or a transaction. */
async function randomWrite(client: Client, prng: Prng, mix: WriteMix): Promise<void> {
  const key = `key ${prng.below(mix.keys)}`;
  const bytes = prng.below(mix.largeOneIn) === 0 ? mix.largeValueBytes : prng.below(300);
  const isAnySize = mix.anySizeChance !== undefined && prng.chance(mix.anySizeChance);
  const value = isAnySize ? largeValue(prng) : Buffer.alloc(bytes, prng.below(256));
  switch (prng.below(12)) {
    case 0:
      await client.kv.delete(key);
      return;
    case 1:
      await client.kv.delete(key, { rangeEnd: `${key}9` });
      return;
    case 2:
      await client.kv
        .txn()
        .then(ops.put(`${key} a`, value), ops.put(`${key} b`, ""), ops.delete(key))
        .commit();
      return;
    default:
      await client.kv.put(key, value);
  }
}
