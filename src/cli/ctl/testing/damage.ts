// Damages a snapshot at random, and compares what `--allow-damaged` reads with what was stored.

import assert from "node:assert/strict";
import { gzipSync, gunzipSync, constants } from "node:zlib";
import { Prng } from "../../../base/prng.ts";
import { newSpan } from "../../../base/span.ts";
import { decodeKeyValue } from "../../../proto/gen/mvccpb.ts";
import { checkDatabase } from "../../../storage/bolt/pages/check.ts";
import { PageFlag, pageFlags } from "../../../storage/bolt/pages/format.ts";
import { PageFile } from "../../../storage/bolt/pages/page-file.ts";
import { readRevisionKey } from "../../../storage/bolt/pages/revision-key.ts";
import { readBuckets } from "../../../storage/bolt/tree/bucket-trees.ts";
import { TreeCursor } from "../../../storage/bolt/tree/tree-cursor.ts";
import { ToolError } from "../../../base/terminal/exit.ts";
import { SnapshotFile, storedRange } from "../../../offline/snapshot-reader.ts";
import { machineWith, PATH } from "../../../offline/testing/machine.ts";
import { damagedObjectTest } from "../snapshot/damaged-value.ts";

const SECTOR_BYTES = 512;
const ALL = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };
const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString("latin1");

/** An intact snapshot. */
export interface Original {
  readonly bytes: Uint8Array;
  /** The `changeText` of each write that its server has ever got, also of the compacted ones. */
  readonly written: ReadonlySet<string>;
  /** True if all values are JSON objects, whose format shows garbage anywhere. */
  readonly hasObjects: boolean;
}

/** Identifies a put, or a deletion if `value` is null. */
export function changeText(revision: number, key: string, value: string | null): string {
  return `${revision} ${key} ${value ?? "(deleted)"}`;
}

/** Mostly small, but one in six needs overflow pages. */
export function randomValue(prng: Prng, isObject: boolean): string {
  const bytes = new Uint8Array(prng.chance(1 / 6) ? prng.between(1500, 7000) : prng.below(150));
  prng.fill(bytes);
  const data = Buffer.from(bytes).toString("hex");
  return isObject ? JSON.stringify({ apiVersion: "v1", kind: "Thing", data }) : data;
}

/** Where the original has what, according to the ordinary reader. */
function layoutOf(bytes: Uint8Array) {
  const { disk } = machineWith(bytes).world;
  const pages = new PageFile(disk, disk.openSync(PATH, {}), PATH);
  const { pageBytes, meta } = pages;
  const cursor = new TreeCursor(pages, readBuckets(pages, meta.rootPage).get("key")!, newSpan());
  const changes: { text: string; firstPage: number; endPage: number }[] = [];
  cursor.rewind();
  while (cursor.next()) {
    const { main, isTombstone } = readRevisionKey(cursor.key)!;
    const { key, value } = decodeKeyValue(cursor.value.bytes, cursor.value.start, cursor.value.end);
    const change = changeText(main, text(key), isTombstone ? null : text(value));
    const firstPage = cursor.page || meta.rootPage;
    const endPage = firstPage + pages.readRaw(firstPage).length / pageBytes;
    changes.push({ text: change, firstPage, endPage });
  }
  const { isTreePage } = checkDatabase(pages);
  const heads = Array.from({ length: meta.endPage }, (_, id) => id).filter(
    (id) => isTreePage(id) && Buffer.from(bytes.buffer).readUInt32LE(id * pageBytes) === id,
  );
  const branches = heads.filter((id) => pageFlags(bytes, id * pageBytes) === PageFlag.branch);
  return { pageBytes, meta, changes, heads, branches, isTreePage };
}

/** A copy of the original that gets damaged. */
class Victim {
  bytes: Uint8Array;
  readonly touchedPages = new Set<number>();
  readonly log: string[] = [];
  /** The injuries that may lie wholly inside a value, where nothing can show them. */
  undetectable = 0;
  readonly #original: Original;
  readonly #layout: ReturnType<typeof layoutOf>;
  readonly #prng: Prng;

  constructor(original: Original, layout: ReturnType<typeof layoutOf>, prng: Prng) {
    this.bytes = Uint8Array.from(original.bytes);
    this.#original = original;
    this.#layout = layout;
    this.#prng = prng;
  }

  injure(): void {
    const prng = this.#prng;
    const { pageBytes, meta, heads, branches } = this.#layout;
    const anyPage = prng.below(meta.endPage) * pageBytes;
    const anySector = anyPage + prng.below(pageBytes / SECTOR_BYTES) * SECTOR_BYTES;
    const head = prng.pick(heads) * pageBytes;
    const injuries: Record<string, () => void> = {
      "lost sectors": () => this.#touch(anySector, prng.between(1, 40) * SECTOR_BYTES).fill(0),
      "lost page": () => this.#touch(anyPage, pageBytes).fill(0),
      "bad meta page": () => prng.fill(this.#touch(prng.below(2) * pageBytes, SECTOR_BYTES)),
      "no meta page": () => this.#touch(0, 2 * pageBytes).fill(0),
      "bad root": () => prng.fill(this.#touch(meta.rootPage * pageBytes, SECTOR_BYTES)),
      "bad branch": () => prng.fill(this.#touch(prng.pick([...branches, 0]) * pageBytes, 64)),
      "bad header": () => this.#flip(head + prng.below(16)),
      "misdirected write": () => {
        const other = prng.pick(heads) * pageBytes;
        this.#touch(head, pageBytes).set(this.#original.bytes.subarray(other, other + pageBytes));
      },
      garbage: () => {
        prng.fill(this.#touch(anySector, SECTOR_BYTES));
        if (!this.#original.hasObjects) this.undetectable++;
      },
      "flipped bit": () => {
        this.#flip(head + prng.below(prng.pick([128, pageBytes])));
        this.undetectable++;
      },
      "bad digest": () => this.#flip(this.bytes.length - 1),
    };
    const name = prng.pick(Object.keys(injuries));
    this.log.push(name);
    injuries[name]!();
  }

  /** Cuts the file short, or an archive of it. Call it last. */
  cut(inArchive: boolean): void {
    const { length } = this.bytes;
    const whole = inArchive ? gzipSync(this.bytes, { level: 1 }) : this.bytes;
    const kept = whole.slice(0, this.#prng.between(32, whole.length - 40));
    const partly = { finishFlush: constants.Z_SYNC_FLUSH };
    const keptBytes = inArchive ? gunzipSync(kept, partly).length : kept.length;
    this.#touch(keptBytes, length - keptBytes);
    this.log.push(inArchive ? "cut archive" : "cut");
    this.bytes = kept;
  }

  #flip(offset: number): void {
    this.#touch(offset, 1)[0]! ^= 1 << this.#prng.below(8);
  }

  #touch(offset: number, count: number): Uint8Array {
    const { pageBytes } = this.#layout;
    for (let id = Math.floor(offset / pageBytes); id * pageBytes < offset + count; id++) {
      this.touchedPages.add(id);
    }
    return this.bytes.subarray(offset, offset + count);
  }
}

/** The changes in the file. Its keys must be the result of these changes. */
async function readDamaged(bytes: Uint8Array): Promise<string[]> {
  const { world } = machineWith(bytes);
  const options = { allowsDamage: true, isDamagedValue: damagedObjectTest() };
  using file = await SnapshotFile.open(world, PATH, options).catch((error: unknown) => {
    if (error instanceof ToolError && /has no intact key/.test(error.message)) return null;
    throw error;
  });
  if (file === null) return [];
  assert.notEqual(file.damage, null, "the damage is reported");
  const changes: string[] = [];
  const keys = new Map<string, string>();
  for (const { kv, isDeletion } of file.changes()) {
    changes.push(changeText(kv.modRevision, text(kv.key), isDeletion ? null : text(kv.value)));
    if (isDeletion) keys.delete(text(kv.key));
    else keys.set(text(kv.key), text(kv.value));
  }
  const range = storedRange(file.store(), ALL, file.revision);
  const pairs = Array.from(range, ({ key, value }) => [text(key), text(value)] as const);
  assert.deepEqual(new Map(pairs), keys);
  return changes;
}

async function checkVictim(original: Original, layout: ReturnType<typeof layoutOf>, one: Victim) {
  const { bytes, touchedPages, undetectable, log } = one;
  await assert.rejects(SnapshotFile.open(machineWith(bytes).world, PATH), /--allow-damaged/);
  const found = await readDamaged(bytes);
  const invented = found.filter((change) => !original.written.has(change));
  assert.ok(invented.length <= undetectable, `never stored: ${invented[0]?.slice(0, 80)}`);
  // A flipped bit may turn a page's number into that of its own older copy.
  if (log.includes("flipped bit")) return;
  const touched = [...touchedPages];
  const foundSet = new Set(found);
  for (const { text: change, firstPage, endPage } of layout.changes) {
    if (touched.some((id) => id >= firstPage && id < endPage)) continue;
    // A free page may have an altered copy of the change, and nothing tells which one is right.
    if (invented.some((each) => parseInt(each) === parseInt(change))) continue;
    assert.ok(foundSet.has(change), `intact but missing: ${change.slice(0, 80)}`);
  }
  if (touched.some((id) => id < 2 || layout.isTreePage(id))) return;
  assert.equal(found.length, layout.changes.length, "an intact tree needs no free page");
}

/** Runs one round for each seed from `firstSeed` on. @throws Error that names the seed. */
export async function checkDamage(original: Original, firstSeed: number, rounds: number) {
  const layout = layoutOf(Uint8Array.from(original.bytes));
  for (let seed = firstSeed; seed < firstSeed + rounds; seed++) {
    const prng = new Prng(seed);
    const victim = new Victim(original, layout, prng);
    const isCut = prng.chance(0.3);
    for (let left = prng.between(isCut ? 0 : 1, 3); left > 0; left--) victim.injure();
    if (isCut) victim.cut(prng.chance(0.5));
    if (Buffer.compare(victim.bytes, original.bytes) === 0) continue;
    await checkVictim(original, layout, victim).catch((cause: unknown) => {
      throw new Error(`damage of seed ${seed}: ${victim.log.join(", ")}`, { cause });
    });
  }
}
