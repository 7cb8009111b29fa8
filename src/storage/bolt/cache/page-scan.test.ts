import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../base/prng.ts";
import { newSpan } from "../../../base/span.ts";
import { FULL_TIER } from "../../../base/testing/tier.ts";
import { type DiskError, SCAN_BYTES_MAX } from "../../../platform/disk.ts";
import { Scheduler } from "../../../platform/sched/scheduler.ts";
import { VirtualClock } from "../../../sim/world/clock.ts";
import { VirtualDisk } from "../../../sim/world/disk.ts";
import { type BoltBackend, openBolt } from "../tree/bolt-backend.ts";
import { BoltError } from "../pages/error.ts";
import type { FileSnapshot } from "../pages/file-snapshot.ts";

const SEEDS = 20;
const PATH = "/db";
/** Not a whole number of pages, so that pieces end within them. */
const PIECE_BYTES = 30_000;

/** A database whose values fill a part of a page, or several. */
class Rig {
  readonly clock = new VirtualClock();
  readonly disk: VirtualDisk;
  backend: BoltBackend;
  readonly #random: Prng;
  #main = 2;

  constructor(seed: number) {
    this.#random = new Prng(seed);
    this.disk = new VirtualDisk({ clock: this.clock, seed, latencyMs: { min: 0, max: 1 } });
    this.backend = this.#open();
  }

  /** Begins a commit of values of up to `bytesMax`; by default some take several pages. */
  write(
    changes: number,
    bytesMax = (): number => (this.#random.chance(0.1) ? 40_000 : 1000),
  ): void {
    const out = newSpan();
    for (let left = changes; left > 0; left -= 1, this.#main += 1) {
      const bytes = Math.ceil((1 - this.#random.float() / 2) * bytesMax());
      this.backend.appendChange({ main: this.#main, sub: 0, isTombstone: false }, bytes, out);
      out.bytes.fill(this.#main % 251, out.start, out.end);
    }
    this.backend.commit();
  }

  settle(): void {
    assert.ok(this.clock.runUntil(() => this.backend.isIdle, 10_000));
  }

  /** Afterwards no page is in memory. */
  reopen(): void {
    this.settle();
    this.backend.close();
    this.backend = this.#open();
  }

  /** Reads as a transfer does; `between` is called before each piece. */
  scanned(snapshot: FileSnapshot, between = (): void => {}): Uint8Array {
    const all = new Uint8Array(snapshot.totalBytes);
    for (let at = 0; at < all.length; at += PIECE_BYTES) {
      let isDelivered = false;
      if (!snapshot.prepare(PIECE_BYTES, () => (isDelivered = true))) {
        assert.ok(this.clock.runUntil(() => isDelivered, 10_000));
        assert.ok(snapshot.prepare(PIECE_BYTES, assert.fail));
      }
      between();
      snapshot.read(all.subarray(at, at + PIECE_BYTES));
    }
    snapshot.close();
    return all;
  }

  /** Reads a whole snapshot; returns the fractions that were scanned and read synchronously. */
  readParts(): { readonly scanned: number; readonly here: number } {
    const { disk } = this;
    const readSync = disk.readSync.bind(disk);
    const snapshot = this.backend.openSnapshot();
    const parts = { scanned: 0, here: 0 };
    disk.readSync = (file, target, ...place) => {
      const bytes = readSync(file, target, ...place);
      parts[target.length % PIECE_BYTES === 0 ? "scanned" : "here"] += bytes / snapshot.totalBytes;
      return bytes;
    };
    this.scanned(snapshot);
    return parts;
  }

  #open(): BoltBackend {
    const onFailure = (error: DiskError): never => assert.fail(String(error));
    return openBolt({
      disk: this.disk,
      scheduler: new Scheduler(this.clock),
      path: PATH,
      onFailure,
    });
  }
}

function plainly(snapshot: FileSnapshot): Uint8Array {
  const all = new Uint8Array(snapshot.totalBytes);
  snapshot.read(all);
  snapshot.close();
  return all;
}

test("a scanned snapshot is consistent, including pages not yet written", FULL_TIER, () => {
  for (let seed = 1; seed <= SEEDS; seed += 1) {
    const rig = new Rig(seed);
    // Each commit leaves old pages behind; they are kept, so that the last two get their places.
    const keepers: FileSnapshot[] = [];
    for (let commits = 0; commits < 10; commits += 1) {
      rig.write(20);
      rig.settle();
      keepers.push(rig.backend.openSnapshot());
    }
    for (const keeper of keepers) keeper.close();
    rig.write(1);
    rig.write(20);
    const wanted = plainly(rig.backend.openSnapshot());
    const got = rig.scanned(rig.backend.openSnapshot(), () => rig.write(3));
    assert.equal(Buffer.compare(got, wanted), 0, `seed ${seed}`);
  }
});

test("waiting for the scan leaves few pages to read synchronously", () => {
  const rig = new Rig(1);
  rig.write(3000, () => 1000);
  rig.reopen();
  const { here } = rig.readParts();
  assert.ok(here < 0.2, String(here));
});

test("pages that are too long for a scan are not read twice", () => {
  const rig = new Rig(1);
  rig.write(20, () => 3 * SCAN_BYTES_MAX);
  rig.reopen();
  const { scanned } = rig.readParts();
  assert.ok(scanned < 0.02, String(scanned));
});

test("between such pages the others are scanned, and all are sent as they are", () => {
  const rig = new Rig(1);
  for (let times = 0; times < 3; times += 1) {
    rig.write(1, () => 2 * SCAN_BYTES_MAX);
    rig.write(3000, () => 1000);
  }
  rig.reopen();
  const wanted = plainly(rig.backend.openSnapshot());
  assert.equal(Buffer.compare(rig.scanned(rig.backend.openSnapshot()), wanted), 0);
  const { scanned } = rig.readParts();
  assert.ok(scanned > 0.6, String(scanned));
});

test("a corrupt page never gets into a scanned snapshot", () => {
  const rig = new Rig(1);
  rig.write(300, () => 1000);
  rig.reopen();
  const sound = plainly(rig.backend.openSnapshot());
  rig.reopen();
  rig.disk.flip(PATH, Buffer.from(sound).indexOf(new Uint8Array(100).fill(150)), 1);
  assert.throws(() => rig.scanned(rig.backend.openSnapshot()), BoltError);
});
