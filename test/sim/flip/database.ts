import { checkDatabase } from "../../../src/storage/bolt/pages/check.ts";
import { PAGE_HEADER_BYTES } from "../../../src/storage/bolt/pages/format.ts";
import { PageFile } from "../../../src/storage/bolt/pages/page-file.ts";
import { DB_PATH } from "../crash/bbolt.ts";
import type { World } from "../crash/life.ts";
import { NEEDLESS_DOUBT } from "../sim-member.ts";
import { type Buckets, bucketsOf, differenceOf } from "./buckets.ts";
import { masksOf } from "./log.ts";
import { type Region, regionsOf } from "./regions.ts";
import type { Tally } from "./tally.ts";
import { bytesOf, copyOf, type Outcome, type Target, truncate, tryStart } from "./target.ts";

const CHECKSUMS_PATH = "data/member/db.sums";

/** A database before its damage. */
class Original {
  /** The used pages, without the free space at the end of the file. */
  readonly bytes: Uint8Array;
  readonly regions: readonly Region[];
  readonly #target: Target;
  readonly #pageBytes: number;
  readonly #newestMetaPage: number;
  readonly #newest: Buckets;
  /** The commit before, which is taken when the newest meta page is damaged. */
  readonly #older: Buckets;

  constructor(target: Target) {
    const { disk } = copyOf(target);
    const file = disk.openSync(DB_PATH, {});
    const { endPage, pageBytes, meta } = new PageFile(disk, file, DB_PATH);
    disk.closeSync(file);
    this.bytes = bytesOf(disk, DB_PATH).subarray(0, endPage * pageBytes);
    this.regions = regionsOf(this.bytes);
    this.#target = target;
    this.#pageBytes = pageBytes;
    this.#newestMetaPage = meta.txid % 2;
    this.#newest = bucketsOf(disk);
    disk.flip(DB_PATH, this.#newestMetaPage * pageBytes + PAGE_HEADER_BYTES, 0xff);
    this.#older = bucketsOf(disk);
  }

  /** Starts a member on a copy with one byte changed. It is only whole if all its buckets are. */
  tryFlip(at: number, mask: number): Outcome {
    const outcome = this.#tryStart(at, mask);
    const isDoubted = outcome.kind === "crashed" && outcome.message.includes(NEEDLESS_DOUBT);
    // The doubt is right if the value differs from its logged put
    // (docs/design/damage.md#a-likely-loss). The member serves it.
    if (isDoubted && this.regions[at] === "value of key") return { ...outcome, kind: "wrong" };
    const isStale = outcome.kind === "wrong" && this.#leadsToFreePage(at, mask);
    return isStale ? { ...outcome, kind: "stale" } : outcome;
  }

  #tryStart(at: number, mask: number): Outcome {
    const world = this.#flipped(at, mask);
    // Before the start, which writes to the file.
    const found = bucketsOf(world.disk);
    const outcome = tryStart(world, this.#target, DB_PATH, () =>
      world.disk.flip(DB_PATH, at, mask),
    );
    if (outcome.kind !== "whole" && outcome.kind !== "reported") return outcome;
    const isOfNewest = Math.floor(at / this.#pageBytes) === this.#newestMetaPage;
    const wanted = isOfNewest && this.regions[at] === "meta" ? this.#older : this.#newest;
    const message = differenceOf(found, wanted);
    return message === null ? outcome : { kind: "wrong", message };
  }

  /** True when a page number has become that of a free page, and all trees are sound with it. */
  #leadsToFreePage(at: number, mask: number): boolean {
    if (this.regions[at] !== "bucket header" && this.regions[at] !== "elements") return false;
    const { disk } = this.#flipped(at, mask);
    const report = checkDatabase(new PageFile(disk, disk.openSync(DB_PATH, {}), DB_PATH));
    const isTaken = (region: Region, byte: number): boolean =>
      region === "free" && report.isTreePage(Math.floor(byte / this.#pageBytes));
    return report.problems.length === 0 && this.regions.some(isTaken);
  }

  #flipped(at: number, mask: number): World {
    const world = copyOf(this.#target);
    world.disk.flip(DB_PATH, at, mask);
    return world;
  }
}

/**
 * Damages each byte of the database in turn, and cuts the file at each length. With `hasChecksums`,
 * Skein's checksums of the pages exist; otherwise they are missing, as after etcd has written.
 */
export function damageDatabase(
  whole: Target,
  tally: Tally,
  { offsets, hasChecksums }: { readonly offsets: Iterable<number>; readonly hasChecksums: boolean },
): void {
  const target = hasChecksums ? whole : withoutChecksums(whole);
  const original = new Original(target);
  const { bytes, regions } = original;
  for (const at of offsets) {
    if (at >= bytes.length) break;
    for (const mask of masksOf(bytes[at]!, at)) {
      tally.database(
        regions[at]!,
        `byte ${at} mask ${mask}`,
        original.tryFlip(at, mask),
        hasChecksums,
      );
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
 * must be the same. A cut may be refused, because it shows that the disk has lost writes.
 */
export function damageChecksums(target: Target, tally: Tally, offsets: Iterable<number>): void {
  const bytes = bytesOf(target.disk, CHECKSUMS_PATH);
  for (const at of offsets) {
    if (at >= bytes.length) break;
    const world = copyOf(target);
    world.disk.flip(CHECKSUMS_PATH, at, 1 << (at % 8));
    tally.checksums(`flip at ${at}`, tryStart(world, target, CHECKSUMS_PATH));
    const cut = copyOf(target);
    truncate(cut.disk, CHECKSUMS_PATH, at);
    const outcome = tryStart(cut, target, CHECKSUMS_PATH);
    if (outcome.kind !== "refused") tally.checksums(`cut at ${at}`, outcome);
  }
}

function withoutChecksums(target: Target): Target {
  const { disk } = copyOf(target);
  disk.unlinkSync(CHECKSUMS_PATH);
  disk.syncDirSync(CHECKSUMS_PATH.slice(0, CHECKSUMS_PATH.lastIndexOf("/")));
  return { ...target, disk };
}

/**
 * True for keys and values. bbolt's format does not protect them, so only separate checksums can
 * detect a change.
 */
export function isContent(region: Region): boolean {
  return region.startsWith("value of ") || region.startsWith("key of ");
}
