import { PageFile } from "../../../src/storage/backend/bolt-pages/page-file.ts";
import { DB_PATH } from "../crash/bbolt.ts";
import { masksOf } from "./log.ts";
import { type Region, regionsOf } from "./regions.ts";
import type { Tally } from "./tally.ts";
import { bytesOf, copyOf, type Target, truncate, tryStart } from "./target.ts";

const SUMS_PATH = "data/member/db.sums";

/** The used pages of the database, without the free space at the end of the file. */
function pagesOf(target: Target): Uint8Array {
  const { disk } = target;
  const file = disk.openSync(DB_PATH, {});
  const { endPage, pageBytes } = new PageFile(disk, file, DB_PATH);
  disk.closeSync(file);
  return bytesOf(disk, DB_PATH).subarray(0, endPage * pageBytes);
}

/**
 * Damages each byte of the database in turn, and cuts the file at each length. With `hasSums`,
 * Skein's checksums of the pages exist; otherwise they are missing, as after etcd has written.
 */
export function damageDatabase(
  whole: Target,
  tally: Tally,
  { turns, hasSums }: { readonly turns: Iterable<number>; readonly hasSums: boolean },
): void {
  const target = hasSums ? whole : withoutSums(whole);
  const bytes = pagesOf(target);
  const regions = regionsOf(bytes);
  for (const at of turns) {
    if (at >= bytes.length) break;
    for (const mask of masksOf(bytes[at]!, at)) {
      const world = copyOf(target);
      world.disk.flip(DB_PATH, at, mask);
      const outcome = tryStart(world, target, DB_PATH);
      tally.database(regions[at]!, `byte ${at} mask ${mask}`, outcome, hasSums);
    }
    const cut = copyOf(target);
    truncate(cut.disk, DB_PATH, at);
    const outcome = tryStart(cut, target, DB_PATH);
    if (outcome.kind !== "refused") {
      tally.fail(`a database cut at ${at} of ${bytes.length} is ${JSON.stringify(outcome)}`);
    }
  }
}

/**
 * Damages each byte of the file with the checksums. Whether they are still used or not, the data
 * must be the same.
 */
export function damageSums(target: Target, tally: Tally, turns: Iterable<number>): void {
  const bytes = bytesOf(target.disk, SUMS_PATH);
  for (const at of turns) {
    if (at >= bytes.length) break;
    const world = copyOf(target);
    world.disk.flip(SUMS_PATH, at, 1 << (at % 8));
    tally.sums(`flip at ${at}`, tryStart(world, target, SUMS_PATH));
    const cut = copyOf(target);
    truncate(cut.disk, SUMS_PATH, at);
    tally.sums(`cut at ${at}`, tryStart(cut, target, SUMS_PATH));
  }
}

function withoutSums(target: Target): Target {
  const { disk } = copyOf(target);
  disk.unlinkSync(SUMS_PATH);
  disk.syncDirSync(SUMS_PATH.slice(0, SUMS_PATH.lastIndexOf("/")));
  return { ...target, disk };
}

/**
 * True for keys and values. bbolt's format does not protect them, so only separate checksums can
 * detect a change.
 */
export function isContent(region: Region): boolean {
  return region.startsWith("value of ") || region.startsWith("key of ");
}
