import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { runPowerWorld, withoutSync } from "./round.ts";
import { isEncryptedSeed, memberDisk } from "../encryption.ts";

/**
 * Number of crashes. The project's goal is 300 in the full run, with at least 1,000 writes before
 * each.
 */
const ROUNDS = { ci: 10, full: 300 } as const;
const ACKS_MIN = 1000;
const ACKS_MAX = 1500;
/**
 * After this many crashes, a new directory is used, so that restarts do not take longer and longer.
 */
const ROUNDS_PER_WORLD = 10;
/** Without syncs of the log, a loss must be detected within this many crashes. */
const MUTANT_ROUNDS_MAX = 20;

/**
 * Crashes a member under load in simulated worlds. Then does the same without syncs, to prove that
 * lost writes are detected. This also covers the sync of each new directory in its parent, without
 * which a power loss erases the whole WAL.
 */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const rounds = ROUNDS[size];
  let failed = 0;
  let passed = 0;
  let acknowledged = 0;
  for (let done = 0; done < rounds; done += ROUNDS_PER_WORLD) {
    const worldSeed = (seed + done) % 2 ** 32;
    const crashes = Math.min(ROUNDS_PER_WORLD, rounds - done);
    const result = runPowerWorld({
      seed: worldSeed,
      crashes,
      acksMin: ACKS_MIN,
      acksMax: ACKS_MAX,
      modes: ["power", "power", "kill"],
      wrapDisk: (disk) => memberDisk(disk, isEncryptedSeed(worldSeed, args), worldSeed),
    });
    acknowledged += result.acknowledged;
    passed += result.crashes;
    if (result.problems.length > 0) {
      failed += 1;
      process.stdout.write(`world seed ${worldSeed}, after crash ${result.crashes}:\n`);
      for (const problem of result.problems.slice(0, 5)) process.stdout.write(`  ${problem}\n`);
    }
  }
  const trial = { seed, acksMin: 100, acksMax: 200, modes: ["power"] } as const;
  const mutated = runPowerWorld({ ...trial, crashes: MUTANT_ROUNDS_MAX, wrapDisk: withoutSync });
  // The control has the same crashes with syncs. A problem that it shares proves nothing.
  const control = runPowerWorld({ ...trial, crashes: Math.max(1, mutated.crashes) });
  for (const problem of control.problems) process.stdout.write(`the control failed: ${problem}\n`);
  const isFound = mutated.problems.length > 0 && control.problems.length === 0;
  const found = isFound ? `found at crash ${mutated.crashes}` : "NOT found";
  process.stdout.write(
    `${passed} crashes, ${acknowledged} acknowledged writes verified; ` +
      `without fdatasync the loss was ${found}\n`,
  );
  return { passed: passed + (isFound ? 1 : 0), failed: failed + (isFound ? 0 : 1) };
}
