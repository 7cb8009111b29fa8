import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../base/prng.ts";
import { FULL_TIER } from "../../../base/testing/tier.ts";
import { VirtualClock } from "../../../sim/world/clock.ts";
import { VirtualDisk } from "../../../sim/world/disk.ts";
import { BoltError } from "../pages/error.ts";
import { openBolt } from "../tree/bolt-backend.ts";

const SEED = Number(process.env["SEED"] ?? 1);
const KEYS = 40;

test(
  `a scrub sees no damage amid writes, and then each flipped value (SEED=${SEED})`,
  FULL_TIER,
  () => {
    const prng = new Prng(SEED);
    const clock = new VirtualClock();
    const disk = new VirtualDisk({ clock, seed: SEED, latencyMs: { min: 0.1, max: 1 } });
    disk.mkdirSync("d");
    const backend = openBolt({ disk, path: "d/db", onFailure: assert.fail });
    const scrub = backend.newScrub();
    const put = (key: number): void => {
      const value = Buffer.alloc(prng.chance(0.1) ? 300_000 : prng.between(100, 30_000), "x");
      backend.put("lease", Buffer.from(`${key}`), value);
    };
    // Pages with overflow replace each other, also across the scrub's position.
    for (let step = 0; step < 400; step += 1) {
      put(prng.below(KEYS));
      backend.commit();
      clock.runFor(prng.float() * 6);
      scrub.verify();
    }
    for (let key = 0; key < KEYS; key += 1) {
      backend.put("lease", Buffer.from(`${key}`), Buffer.alloc(20_000 + key, `<${key}>`));
    }
    backend.commit();
    clock.runFor(1000);
    const bytes = Buffer.alloc(backend.fileBytes);
    disk.readSync(disk.openSync("d/db", {}), bytes, 0);
    const pass = (): void => {
      do scrub.verify();
      while (!scrub.isAtStart);
    };
    pass();
    for (let key = 0; key < KEYS; key += 1) {
      const offset = bytes.lastIndexOf(`<${key}>`);
      disk.flip("d/db", offset, 1);
      assert.throws(pass, BoltError, `key ${key}`);
      disk.flip("d/db", offset, 1);
      pass();
    }
  },
);

test("a scrub turns to the damage that a snapshot has met", () => {
  const clock = new VirtualClock();
  const disk = new VirtualDisk({ clock, seed: SEED, latencyMs: { min: 0.1, max: 1 } });
  disk.mkdirSync("d");
  const writer = openBolt({ disk, path: "d/db", onFailure: assert.fail });
  for (let key = 0; key < KEYS; key += 1) {
    writer.put("lease", Buffer.from(`${key}`), Buffer.alloc(100_000, "x"));
  }
  writer.commit();
  clock.runFor(1000);
  // The writer has its pages in memory.
  writer.close();
  clock.runFor(1000);
  const backend = openBolt({ disk, path: "d/db", onFailure: assert.fail });
  const scrub = backend.newScrub();
  for (let step = 0; step < 4; step += 1) scrub.verify();
  disk.flip("d/db", 50_000, 1);
  assert.doesNotThrow(() => scrub.verify(), "the scrub has passed that page");
  const snapshot = backend.openSnapshot();
  assert.throws(() => {
    while (snapshot.read(new Uint8Array(32_768)) > 0);
  }, BoltError);
  assert.throws(() => scrub.verify(), BoltError);
});
