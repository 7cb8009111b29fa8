import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../base/prng.ts";
import { toHex } from "../../base/testing/bytes.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { VirtualDisk } from "../../sim/world/disk.ts";
import { SnapDirectory } from "./snap-directory.ts";
import type { SnapFile } from "./snap-file.ts";

/**
 * Snapshots are saved and purged while crashes happen at any moment. Every file with a snapshot's
 * name must be one that was saved, and complete; snapshots that were reported durable and not
 * purged must be there. Set SEED to replay one seed, ROUNDS for more of them.
 */
const ROUNDS = Number(process.env["ROUNDS"] ?? 150);
const CRASHES = 5;
const DIR = "/data/member/snap";

class Rig {
  readonly clock = new VirtualClock();
  readonly prng: Prng;
  disk: VirtualDisk;
  snaps: SnapDirectory;
  index = 0;
  /**
   * The contents of all snapshots that were begun, by index. All terms are 1, so an index stands
   * for a file.
   */
  readonly begun = new Map<number, string[]>();
  /** Index of the newest snapshot that was reported durable. */
  acknowledged = 0;

  constructor(seed: number) {
    this.prng = new Prng(seed);
    const latencyMs = { min: 0, max: 3 };
    this.disk = new VirtualDisk({ clock: this.clock, seed, latencyMs, writeBackChance: 0.5 });
    this.disk.mkdirSync(DIR);
    for (const dir of ["/", "/data", "/data/member"]) this.disk.syncDirSync(dir);
    this.snaps = new SnapDirectory(this.disk, DIR);
  }

  save(): void {
    // Sometimes at the index of the last one again, as after a crash before the log's record.
    if (this.index === 0 || !this.prng.chance(0.3)) this.index += 1 + this.prng.below(3);
    const { index } = this;
    const data = new Uint8Array(1 + this.prng.below(3000));
    this.prng.fill(data);
    this.begun.set(index, [...(this.begun.get(index) ?? []), toHex(data)]);
    this.snaps.save({ term: 1, index, confState: CONF_STATE, data }, (error) => {
      assert.equal(error, null);
      this.acknowledged = Math.max(this.acknowledged, index);
    });
  }

  purge(): void {
    const { acknowledged } = this;
    const inUse = acknowledged === 0 ? null : { term: 1, index: acknowledged };
    this.disk.submit(this.snaps.purgeOps(inUse), () => {});
  }

  crash(): void {
    this.disk = this.disk.crash(this.prng.chance(0.8) ? "power" : "kill");
    this.snaps = new SnapDirectory(this.disk, DIR);
  }

  check(): void {
    const found = this.snaps.list().map(({ index, term }) => {
      const snapshot = this.snaps.peekNewest((i, t) => i === index && t === term);
      return snapshot ?? assert.fail("a torn file under a snapshot's name");
    });
    for (const { index, data } of found) {
      assert.ok(
        this.begun.get(index)?.includes(toHex(data)),
        `index ${index} holds what nobody saved`,
      );
    }
    const newest = found[0]?.index ?? 0;
    assert.ok(newest >= this.acknowledged, `${this.acknowledged} is lost, ${newest} is there`);
    this.snaps.removeTemporaries();
    assert.equal(this.disk.listSync(DIR).length, found.length, "leftovers");
  }
}

const CONF_STATE: SnapFile["confState"] = {
  voters: [1n],
  learners: [],
  votersOutgoing: [],
  learnersNext: [],
  autoLeave: false,
};

function runSeed(seed: number): void {
  const rig = new Rig(seed);
  for (let crash = 0; crash < CRASHES; crash += 1) {
    const steps = rig.prng.below(12);
    for (let i = 0; i < steps; i += 1) {
      if (rig.prng.chance(0.7)) rig.save();
      else rig.purge();
      rig.clock.runFor(rig.prng.below(12));
    }
    rig.crash();
    rig.check();
  }
}

// Saves may overlap. If two of them share a temporary file, one truncates the other.
test("after any crash: whole snapshots only, and all that were acknowledged", () => {
  const one = process.env["SEED"];
  if (one !== undefined) return runSeed(Number(one));
  for (let seed = 1; seed <= ROUNDS; seed += 1) {
    try {
      runSeed(seed);
    } catch (error) {
      throw new Error(`seed ${seed} (replay: SEED=${seed} node --test ${import.meta.filename})`, {
        cause: error,
      });
    }
  }
});
