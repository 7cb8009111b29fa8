import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import type { Fault, FaultPoint } from "../../../src/sim/world/faults.ts";
import { maintenanceRounds } from "./maintenance.ts";
import { type FaultResult, type FaultRound, runFaultRound } from "./round.ts";
import { slowSyncProblems } from "./slow-sync.ts";
import { VITAL_FILES, type VitalFile } from "./vital.ts";
import { isEncryptedSeed } from "../encryption.ts";

/**
 * The errors with which operations fail. A failed write may have written a part. After a failed
 * sync, later ones succeed although the pages that were not written are lost, as on Linux.
 */
const CODES = ["EIO", "EROFS"] as const;
/** Two more that mean the same, so they alternate. */
const NO_SPACE_CODES = ["ENOSPC", "EDQUOT"] as const;
/** Operations that are counted separately: those that only read, and those that are rare. */
const OTHER_POINTS: readonly FaultPoint[] = ["open", "read", "lock", "sync", "rename", "unlink"];
/** How often the operation fails: once, a few times, or until an operator repairs the disk. */
const TIMES = [1, 3, Number.POSITIVE_INFINITY] as const;
const SIZES = { ci: { seeds: 1, stride: 3 }, full: { seeds: 3, stride: 1 } } as const;
/** Number of starts while the disk fails. */
const LIVES = 2;

/**
 * Lets each disk operation of a member fail in turn: once, a few times, or until an operator helps.
 * The member must report missing space, a read-only disk and I/O errors as such, and stop after a
 * failed write or sync of log or database. Nothing that was acknowledged may be lost, and once the
 * disk works again, the member must serve everything and accept writes. The same goes for each
 * operation of a snapshot, a restore, and a defragmentation of a running and of a stopped member.
 *
 * The argument `life` or `maintenance` runs only that part.
 */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const { seeds, stride } = SIZES[size];
  const isWanted = (part: string): boolean =>
    args.includes(part) || args.every((arg) => arg === "encrypted");
  const campaign = new Campaign();
  for (let at = 0; at < seeds; at += 1) {
    const first = size === "ci" ? seed % stride : 0;
    const isEncrypted = isEncryptedSeed(seed + at, args);
    const life = (round: FaultRound): FaultResult => runFaultRound({ ...round, isEncrypted });
    const plays = {
      ...(isWanted("life") ? { life } : {}),
      ...(isWanted("maintenance") ? maintenanceRounds(seed + at) : {}),
    };
    for (const [name, play] of Object.entries(plays)) {
      // A snapshot makes so few calls that a sample could pass by all its reads.
      const sample = name === "snapshot" ? { first: 0, stride: 1 } : { first, stride };
      campaign.everyOperation({ name, play, seed: seed + at }, { ...sample, all: size === "full" });
    }
  }
  if (isWanted("life")) campaign.requireVitalFailures();
  campaign.slowSyncs(seed);
  return campaign.finish();
}

/** The work during which operations fail. */
interface Work {
  readonly name: string;
  readonly seed: number;
  readonly play: (round: FaultRound) => FaultResult;
}

/** Which operations of a kind fail. */
interface Sampling {
  readonly first: number;
  readonly stride: number;
  /** True when each operation fails in every way; otherwise in one way each. */
  readonly all: boolean;
}

class Campaign {
  readonly #failures: string[] = [];
  readonly #vital = new Set<VitalFile>();
  #rounds = 0;
  #hits = 0;
  #ended = 0;
  #survived = 0;
  #acknowledged = 0;

  /** Goes through all kinds of operations. It is a failure when no fault has hit the work. */
  everyOperation(work: Work, sampling: Sampling): void {
    const before = this.#hits;
    for (const op of [undefined, ...OTHER_POINTS]) this.#failEach(work, op, sampling);
    const hits = this.#hits - before;
    process.stdout.write(`  ${work.name}, seed ${work.seed}: ${hits} calls failed\n`);
    if (hits === 0) this.#failures.push(`${work.name}: no call failed`);
  }

  /** Lets one operation after another fail, until the work has no more of them. */
  #failEach(work: Work, op: FaultPoint | undefined, { first, stride, all }: Sampling): void {
    for (let after = first, attempt = 0; ; after += stride, attempt += 1) {
      const codes = [NO_SPACE_CODES[(work.seed + attempt) % NO_SPACE_CODES.length]!, ...CODES];
      const ways = codes.flatMap((code) => TIMES.map((times) => ({ code, times })));
      const chosen = all ? ways : [ways[attempt % ways.length]!];
      let hits = 0;
      for (const way of chosen) hits += this.#fail(work, { ...(op ? { op } : {}), after, ...way });
      if (hits === 0) return;
    }
  }

  /** Files are known by their paths: under other ones, no member would have had to stop. */
  requireVitalFailures(): void {
    for (const file of VITAL_FILES) {
      if (!this.#vital.has(file)) this.#failures.push(`no write or sync of the ${file} failed`);
    }
  }

  slowSyncs(seed: number): void {
    this.#rounds += 1;
    for (const problem of slowSyncProblems(seed)) this.#failures.push(`slow syncs: ${problem}`);
  }

  finish(): LongResult {
    for (const failure of this.#failures.slice(0, 20)) process.stdout.write(`  ${failure}\n`);
    process.stdout.write(
      `${this.#rounds} rounds, ${this.#hits} calls failed, which ended ${this.#ended} ` +
        `lives or starts, ${this.#survived} not; ${this.#acknowledged} acknowledged requests\n`,
    );
    const failed = this.#failures.length;
    return { passed: this.#rounds - failed, failed };
  }

  #fail({ name, seed, play }: Work, fault: Fault): number {
    const mode = ((fault.after ?? 0) + seed) % 2 === 0 ? "power" : "kill";
    const round: FaultRound = { seed, fault, lives: LIVES, mode };
    const result = playCatching(play, round);
    this.#rounds += 1;
    this.#hits += result.hits;
    this.#ended += result.ended;
    this.#survived += result.survived;
    this.#acknowledged += result.acknowledged;
    for (const file of result.vital ?? []) this.#vital.add(file);
    const [problem] = result.problems;
    if (problem !== undefined) {
      this.#failures.push(`${name} ${JSON.stringify(round)}: ${problem}`);
    }
    return result.hits;
  }
}

function playCatching(play: Work["play"], round: FaultRound): FaultResult {
  try {
    return play(round);
  } catch (error) {
    const problems = [error instanceof Error ? (error.stack ?? error.message) : String(error)];
    return { problems, hits: 1, ended: 0, survived: 0, acknowledged: 0 };
  }
}
