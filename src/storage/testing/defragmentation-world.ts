import assert from "node:assert/strict";
import type { DiskError } from "../../platform/disk.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { VirtualDisk } from "../../sim/world/disk.ts";
import { checkDatabase } from "../bolt/pages/check.ts";
import { readMeta } from "../bolt/pages/meta.ts";
import { PageFile } from "../bolt/pages/page-file.ts";
import { type BoltBackend, openBolt } from "../bolt/tree/bolt-backend.ts";

/** The database of a world. */
export const PATH = "/db";
const CHECKSUMS_PATH = "/db.sums";
/** The size of its pages. */
export const PAGE_BYTES = 4096;
/** More steps than any of these files needs. */
export const STEPS_MAX = 50_000;

/** A virtual disk with its clock. */
export interface World {
  readonly clock: VirtualClock;
  disk: VirtualDisk;
}

/** An empty disk whose operations take a few ms. */
export function newWorld(seed: number): World {
  const clock = new VirtualClock();
  return { clock, disk: new VirtualDisk({ clock, seed, latencyMs: { min: 0, max: 3 } }) };
}

/** Opens or makes the database, with checksums. */
export function openIn({ disk }: World): BoltBackend {
  return openBolt({
    disk,
    path: PATH,
    // Pages that moved, and those behind a cut, must have the right checksums too.
    checksums: { path: CHECKSUMS_PATH },
    onFailure: (error: DiskError) => assert.fail(String(error)),
  });
}

/**
 * Asserts that the newest commit is sound, and that the file is long enough for both meta pages.
 */
export function assertSound(disk: VirtualDisk, message: string): void {
  const file = disk.openSync(PATH, {});
  assert.deepEqual(checkDatabase(new PageFile(disk, file, PATH)).problems, [], message);
  const page = new Uint8Array(PAGE_BYTES);
  for (const place of [0, 1]) {
    disk.readSync(file, page, place * PAGE_BYTES);
    const meta = readMeta(page, 0);
    if (typeof meta === "string") continue;
    const needed = meta.endPage * PAGE_BYTES;
    assert.ok(disk.sizeSync(file) >= needed, `${message}: meta page ${place} needs ${needed}`);
  }
  disk.closeSync(file);
}

/** The length of the file on the disk. */
export function fileBytes({ disk }: World): number {
  const file = disk.openSync(PATH, {});
  const bytes = disk.sizeSync(file);
  disk.closeSync(file);
  return bytes;
}

/** Waits until all commits are durable. */
export function settle(world: World, backend: BoltBackend): void {
  assert.ok(world.clock.runUntil(() => backend.isIdle, 60_000));
}

/** Runs a defragmentation to its end in the same way as a member does. */
export function runToEnd(world: World, backend: BoltBackend, between: () => void = () => {}): void {
  const work = backend.newDefragmentation();
  for (let step = 0; step < STEPS_MAX; step += 1) {
    const state = work.step(() => false);
    if (state === "done") return;
    if (state === "commit") {
      const batch = backend.commit();
      assert.ok(world.clock.runUntil(() => backend.durableBatch >= batch, 60_000));
    }
    if (state === "held") world.clock.runFor(50);
    between();
  }
  assert.fail("it does not end");
}

/** Commits until all freed pages can be reused. */
export function commitAll(world: World, backend: BoltBackend): void {
  for (let i = 0; i < 3; i += 1) {
    backend.put("meta", Buffer.from("x"), Buffer.from(String(i)));
    backend.commit();
    settle(world, backend);
  }
}
