/** A directory with large values has too many bytes to damage each, so these are sampled. */
import type { Prng } from "../../../src/base/prng.ts";
import { DB_PATH } from "../crash/bbolt.ts";
import { type Region, regionsOf } from "./regions.ts";
import { bytesOf, type Target, WAL_DIR } from "./target.ts";

/** `count` random positions in the log's segments. */
export function sampleLog({ disk }: Target, prng: Prng, count: number): number[] {
  const names = disk.listSync(WAL_DIR).filter((name) => name.endsWith(".wal"));
  const total = names.reduce((sum, name) => sum + bytesOf(disk, `${WAL_DIR}/${name}`).length, 0);
  return Array.from({ length: count }, () => prng.below(total));
}

/** Random offsets in the database: in turn anywhere, in a value, and in what gives its length. */
export function sampleDatabase({ disk }: Target, prng: Prng, count: number): number[] {
  const regions = regionsOf(bytesOf(disk, DB_PATH));
  const wanted: readonly (Region | null)[] = [null, "value of key", "page header", "elements"];
  return Array.from({ length: count }, (_, turn) => {
    const region = wanted[turn % wanted.length];
    for (;;) {
      const at = prng.below(regions.length);
      if (region === null || regions[at] === region) return at;
    }
  });
}
