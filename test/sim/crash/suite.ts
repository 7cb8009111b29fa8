import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { Prng } from "../../../src/base/prng.ts";
import type { VirtualDisk } from "../../../src/sim/world/disk.ts";
import { SnapDirectory } from "../../../src/storage/snap/snap-directory.ts";
import {
  validSnapshots,
  WalError,
  walExists,
  type WalSnapshot,
} from "../../../src/storage/wal/wal.ts";
import { BboltChecks } from "./bbolt.ts";
import { LARGE_CHANCE } from "./clients.ts";
import { crashAtEveryStep } from "./every-step.ts";
import { type Crashed, crashNow, Life, type LifeOptions, type Shape } from "./life.ts";
import { Ledger } from "./ledger.ts";
import { crashRestoring } from "./restore-steps.ts";
import { runRandomWorld } from "./random-world.ts";
import { isEncryptedSeed, memberDisk } from "../encryption.ts";
import type { Disk } from "../../../src/platform/disk.ts";

/** The sizes of a run. It fails with fewer than `crashesMin` crashes. */
const SIZES = {
  ci: { scenarios: 1, answers: 90, worlds: 12, crashesMin: 500 },
  full: { scenarios: 20, answers: 200, worlds: 500, crashesMin: 20_000 },
} as const;
/**
 * After this many crashes, a new directory is used, so that restarts do not take longer and longer.
 */
const CRASHES_PER_WORLD = 25;
/** After every third crash, the member continues to work and crashes once more. */
const GO_ON_EVERY = 3;
const GO_ON_ANSWERS = 12;
/** Number of worlds between two lines that report the progress. */
const REPORT_WORLDS = 25;
const FAILURES_SHOWN = 20;
const MIB = 1024 * 1024;
const WAL_DIR = "data/member/wal";
const SNAP_DIR = "data/member/snap";
/**
 * So small that a few hundred requests lead to new segments, snapshots, compactions and the removal
 * of old files.
 */
const SMALL: Shape = { snapshotCount: 20, walSegmentBytes: 8192, filesMax: 2, clients: 6 };

/**
 * Lets whole members with a database file crash in the simulator: first at every operation of the
 * disk in turn, then at random ones. After each restart, the store must have everything that was
 * acknowledged and nothing that was never requested, and HashKV must be that of a model. bbolt
 * checks each database file that a crash has left.
 */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const campaign = new Campaign(args);
  const { scenarios, answers, worlds: worldsMin, crashesMin } = SIZES[size];
  for (let at = 0; at < scenarios; at += 1) {
    await campaign.everyStep(seed + at, answers);
    await campaign.restoring(seed + at, answers);
    campaign.report(`scenario ${at + 1} of ${scenarios}`);
  }
  // The number of steps in a scenario depends on the seed. More worlds make up for short ones.
  const missing = crashesMin - campaign.crashes;
  const worlds = Math.max(worldsMin, Math.ceil(missing / CRASHES_PER_WORLD));
  for (let at = 1; at <= worlds; at += 1) {
    await campaign.randomWorld(seed + at - 1);
    if (at % REPORT_WORLDS === 0) campaign.report(`world ${at} of ${worlds}`);
  }
  return campaign.finish(crashesMin);
}

class Campaign {
  readonly #bbolt = new BboltChecks();
  #crashes = 0;
  #steps = 0;
  /** Number of random crashes in the midst of a defragmentation. */
  #defragmenting = 0;
  #passed = 0;
  #acknowledged = 0;
  readonly #failures: string[] = [];
  /** Number of crashes before the database existed. */
  #made = 0;

  readonly #args: readonly string[];

  constructor(args: readonly string[]) {
    this.#args = args;
  }

  #shape(seed: number): Shape {
    return { ...shapeOf(new Prng(seed)), isEncrypted: isEncryptedSeed(seed, this.#args) };
  }

  get crashes(): number {
    return this.#crashes;
  }

  async everyStep(seed: number, answers: number): Promise<void> {
    const shape = this.#shape(seed);
    const look = (crash: Crashed): Promise<void> => this.#lookAtStep(crash, { seed, shape });
    const problems = await crashAtEveryStep({ seed, shape, answers, look });
    for (const problem of problems) this.#fail(`scenario ${seed}: ${problem}`);
  }

  async restoring(seed: number, answers: number): Promise<void> {
    const shape = shapeOf(new Prng(seed));
    const look = async ({ disk, step }: Crashed, problems: readonly string[]): Promise<void> => {
      this.#crashes += 1;
      this.#steps += 1;
      await this.#check(disk, `scenario ${seed}, ${step}`, shape);
      if (problems.length === 0) this.#passed += 1;
      for (const problem of problems) this.#fail(`scenario ${seed}, ${step}: ${problem}`);
    };
    await crashRestoring({ seed, shape, answers, look });
  }

  async randomWorld(seed: number): Promise<void> {
    const shape = this.#shape(seed);
    const crashes = CRASHES_PER_WORLD;
    const onCrash = async ({ disk, step }: Crashed): Promise<void> => {
      this.#crashes += 1;
      const missing = missingSnapshot({ disk }, shape);
      if (missing !== null) this.#fail(`world ${seed}, ${step}: ${missing}`);
      await this.#check(disk, `world ${seed}, ${step}`, shape);
    };
    const result = await runRandomWorld({ seed, shape, crashes, onCrash });
    this.#passed += result.crashes;
    this.#defragmenting += result.defragmenting;
    this.#acknowledged += result.acknowledged;
    for (const problem of result.problems) {
      this.#fail(`world ${seed}, crash ${result.crashes}, ${problem}`);
    }
  }

  /** Prints the progress, since a full run takes half an hour and may be interrupted. */
  report(place: string): void {
    const minutes = (process.uptime() / 60).toFixed(1);
    const memory = Math.round(process.memoryUsage.rss() / MIB);
    process.stdout.write(
      `  ${minutes} min, ${place}: ${this.#crashes} crashes, ${this.#passed} restarts right, ` +
        `${this.#failures.length + this.#bbolt.problems.length} failures, ${memory} MiB\n`,
    );
  }

  async finish(crashesMin: number): Promise<LongResult> {
    await this.#bbolt.finish();
    const { count, sound, problems } = this.#bbolt;
    for (const problem of problems) this.#fail(problem);
    if (this.#crashes < crashesMin) this.#fail(`only ${this.#crashes} of ${crashesMin} crashes`);
    if (this.#defragmenting === 0) this.#fail("no random crash during a defragmentation");
    if (count !== this.#crashes) this.#fail(`${count} bbolt checks of ${this.#crashes} crashes`);
    process.stdout.write(
      `crash: ${this.#crashes} crashes, ${this.#steps} of them at every step in turn, ` +
        `${this.#defragmenting} at random during a defragmentation; ` +
        `${this.#passed} restarts right, ${this.#acknowledged} acknowledged requests; ` +
        `bbolt check: ${count} files, ${sound} sound (${this.#made} of them made by the next ` +
        "start: there was none yet)\n",
    );
    return { passed: this.#passed, failed: this.#failures.length };
  }

  /** Prints a failure at once, since the run may be interrupted. */
  #fail(failure: string): void {
    this.#failures.push(failure);
    if (this.#failures.length <= FAILURES_SHOWN) process.stdout.write(`  ${failure}\n`);
  }

  /**
   * Lets bbolt check the database. If there is none yet, it checks the one that the next start
   * makes.
   */
  async #check(disk: VirtualDisk, name: string, shape: Shape): Promise<void> {
    if (await this.#bbolt.add(memberDisk(disk, shape.isEncrypted), name)) return;
    const copy = crashNow(disk, { mode: "kill", seed: 0 });
    const life = new Life(copy, new Ledger(), 0, { shape });
    life.verify();
    life.close();
    this.#made += 1;
    await this.#bbolt.add(memberDisk(copy.disk, shape.isEncrypted), `${name}, then started`);
  }

  async #lookAtStep(crash: Crashed, options: LifeOptions & { seed: number }): Promise<void> {
    const name = `scenario ${options.seed}, ${crash.step}`;
    const place = this.#steps;
    const before = this.#crashes;
    this.#crashes += 1;
    this.#steps += 1;
    await this.#check(crash.disk, name, options.shape);
    const problems = await restart(crash, place, options, (disk) => {
      this.#crashes += 1;
      return this.#check(disk, `${name}, and once more`, options.shape);
    });
    if (problems.length === 0) this.#passed += this.#crashes - before;
    for (const problem of problems) this.#fail(`${name}: ${problem}`);
  }
}

/**
 * Starts a member on what a crash has left. Sometimes lets it continue and crashes it again;
 * `onCrash` then sees the disk first.
 */
async function restart(
  crash: Crashed,
  place: number,
  options: LifeOptions,
  onCrash: (disk: VirtualDisk) => Promise<void>,
): Promise<readonly string[]> {
  try {
    const missing = missingSnapshot(crash, options.shape);
    if (missing !== null) return [missing];
    const life = new Life(crash, crash.ledger, place, options);
    life.verify();
    if (life.isOver || place % GO_ON_EVERY !== 0) {
      life.member.die();
      return life.problems;
    }
    life.load(new Prng(place), GO_ON_ANSWERS);
    life.member.die();
    if (life.isOver) return life.problems;
    const mode = place % 2 === 0 ? "power" : "kill";
    const again = crashNow(crash.disk, { mode, seed: place });
    await onCrash(again.disk);
    const second = new Life(again, crash.ledger, place, options);
    second.verify();
    second.member.die();
    return second.problems.map((problem) => `and once more by ${mode}: ${problem}`);
  } catch (error) {
    return [`the member does not start: ${String(error)}`];
  }
}

/**
 * Checks that the snapshot which the log refers to has its file. Otherwise etcd 3.5 and 3.6 would
 * not start on this directory.
 */
function missingSnapshot({ disk }: Pick<Crashed, "disk">, { isEncrypted }: Shape): string | null {
  const newest = newestSnapshot(memberDisk(disk, isEncrypted));
  if (newest === undefined || newest.index === 0) return null;
  // On a copy, because reading renames damaged files.
  const copy = crashNow(disk, { mode: "kill", seed: 0 });
  const snapshot = new SnapDirectory(memberDisk(copy.disk, isEncrypted), SNAP_DIR).peekNewest(
    (index, term) => index === newest.index && term === newest.term,
  );
  return snapshot === null ? `no .snap file for the log's snapshot at ${newest.index}` : null;
}

function newestSnapshot(disk: Disk): WalSnapshot | undefined {
  const place = { disk, dir: WAL_DIR };
  try {
    return walExists(place) ? validSnapshots(place).at(-1) : undefined;
  } catch (error) {
    if (!(error instanceof WalError)) throw error;
    // The start of the member will report this error.
    return undefined;
  }
}

/**
 * Number of clients and sizes, different for each world, so that operations coincide in other ways.
 */
function shapeOf(prng: Prng): Shape {
  const { snapshotCount, walSegmentBytes, filesMax, clients } = SMALL;
  return {
    snapshotCount: snapshotCount + prng.below(40),
    walSegmentBytes: walSegmentBytes + prng.below(3) * 4096,
    filesMax: filesMax + prng.below(4),
    clients: clients + prng.below(10),
    largeChance: LARGE_CHANCE,
    ...(prng.chance(0.5) ? { catchupEntries: 2 } : {}),
  };
}
