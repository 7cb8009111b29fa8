import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../src/base/prng.ts";
import type { Logger } from "../../src/platform/logger.ts";
import { VirtualClock } from "../../src/sim/world/clock.ts";
import { VirtualDisk } from "../../src/sim/world/disk.ts";
import { Clients } from "./crash/clients.ts";
import { Ledger } from "./crash/ledger.ts";
import { SimMember } from "./sim-member.ts";

/** Virtual time, like all durations here. */
const OPERATION_MS = 2;
/** The event loop runs each callback of the disk this late. */
const LATE_MS = 1100;
const ANSWERS = 40;
const LIMIT_MS = 3_600_000;

/** Runs a member whose disk is fast, but whose event loop is late. */
function runStarvedMember(): { meansMs: Map<string, number>; warnings: string[] } {
  const warnings: string[] = [];
  const logger: Logger = {
    enabled: () => true,
    log: (level, message) => {
      if (level === "warn") warnings.push(message);
    },
    with: () => logger,
  };
  const clock = new VirtualClock();
  const disk = new VirtualDisk({
    clock,
    seed: 1,
    latencyMs: { min: OPERATION_MS, max: OPERATION_MS },
    complete: (callback) => void clock.startTimer(LATE_MS, callback),
  });
  const member = new SimMember({ clock, disk, seed: 1, logger, snapshotCount: 5 });
  assert.ok(clock.runUntil(() => member.replica.isReady, LIMIT_MS));
  const ledger = new Ledger();
  const isOver = (): boolean => ledger.acknowledged >= ANSWERS;
  const prng = new Prng(1);
  new Clients({ member, ledger, prng, clients: 2, isOver, patient: true, compact: false }).start();
  assert.ok(clock.runUntil(isOver, LIMIT_MS));
  const histograms = member.metricsText().matchAll(/^(\w+)_seconds_sum (\S+)\n\w+_count (\d+)$/gmu);
  const observed = [...histograms].filter(([, , , count]) => count !== "0");
  member.die();
  return {
    meansMs: new Map(observed.map(([, name, sum, count]) => [name, (1000 * +sum) / +count])),
    warnings,
  };
}

test("a late event loop shows in Skein's metrics of the disk, and in none of etcd's", () => {
  const { meansMs, warnings } = runStarvedMember();
  const etcds = [...meansMs].filter(([name]) => /^etcd_(debugging_)?(disk|snap)_/u.test(name));
  for (const [name, meanMs] of etcds) assert.ok(meanMs < LATE_MS / 10, `${name}: ${meanMs} ms`);
  assert.equal(Math.round(meansMs.get("etcd_disk_wal_fsync_duration")!), OPERATION_MS);
  assert.ok(meansMs.get("etcd_disk_wal_write_duration")! >= OPERATION_MS / 2);
  assert.ok(meansMs.get("etcd_disk_backend_commit_duration")! >= 3 * OPERATION_MS);
  assert.ok(meansMs.get("etcd_snap_fsync_duration")! >= 3 * OPERATION_MS);
  assert.ok(meansMs.get("skein_disk_wal_wait_duration")! >= LATE_MS);
  assert.ok(meansMs.get("skein_disk_backend_commit_wait_duration")! >= LATE_MS);
  assert.ok(!warnings.includes("slow fdatasync"), "the disk is not blamed");
  assert.ok(warnings.includes("a write to the WAL waited for the CPU or for other writes"));
});
