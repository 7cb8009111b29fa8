import { Prng } from "../../../src/base/prng.ts";
import { diskFault, type DiskFaultKind } from "../../../src/replica/disk-fault.ts";
import { StartError } from "../../../src/replica/start-error.ts";
import { DiskError } from "../../../src/platform/disk.ts";
import { VirtualClock } from "../../../src/sim/world/clock.ts";
import { type CrashMode, VirtualDisk } from "../../../src/sim/world/disk.ts";
import type { Fault } from "../../../src/sim/world/faults.ts";
import { Clients, LARGE_CHANCE } from "../crash/clients.ts";
import { Ledger } from "../crash/ledger.ts";
import { SimMember } from "../sim-member.ts";
import { VitalFailures, type VitalFile } from "./vital.ts";
import { memberDisk } from "../encryption.ts";

/**
 * Virtual time in ms after which a member that is not ready, or does not answer, counts as stuck.
 */
const STUCK_MS = 600_000;
const CLIENTS = 6;
const ANSWERS = 40;
/** So small that one life leads to new log segments, snapshots and the removal of old files. */
const SHAPE = {
  snapshotCount: 12,
  walSegmentBytes: 4096,
  config: { maxWals: 2, maxSnapshots: 2 },
} as const;

/** The kind of fault that must be reported for each error code. */
const KINDS: Readonly<Record<string, DiskFaultKind>> = {
  ENOSPC: "no space",
  EDQUOT: "no space",
  EROFS: "read-only",
  EIO: "I/O error",
};

/** Which disk operations fail in the life of a member, and how. */
export interface FaultRound {
  readonly seed: number;
  readonly fault: Fault;
  /** Number of starts before the disk works again. */
  readonly lives: number;
  /** How processes end that have survived the fault. */
  readonly mode: CrashMode;
  readonly isEncrypted?: boolean;
}

/** The result of a round. */
export interface FaultResult {
  readonly problems: readonly string[];
  /** Number of operations that failed. */
  readonly hits: number;
  /** Number of lives that the fault ended, including starts that failed. */
  readonly ended: number;
  /** Number of lives that survived the fault. */
  readonly survived: number;
  readonly acknowledged: number;
  /** The files of which a failed write or sync had to stop a member. */
  readonly vital?: ReadonlySet<VitalFile>;
}

/**
 * Starts a member, lets it work and closes it while operations of its disk fail. It may go on where
 * that is safe, which it never is after a failed write or sync of log or database. Otherwise it
 * must stop and report the right kind of fault. Once the disk works again, everything that was
 * acknowledged must be there, and writes must succeed.
 */
export function runFaultRound(round: FaultRound): FaultResult {
  return new Round(round).run();
}

class Round {
  readonly #round: FaultRound;
  readonly #prng: Prng;
  readonly #clock = new VirtualClock();
  readonly #ledger = new Ledger();
  readonly #problems: string[] = [];
  readonly #vital: VitalFailures;
  #disk: VirtualDisk;
  #ended = 0;
  #survived = 0;

  constructor(round: FaultRound) {
    this.#round = round;
    this.#prng = new Prng(round.seed);
    const latencyMs = { min: 0.05, max: 10 };
    this.#disk = new VirtualDisk({ clock: this.#clock, seed: this.#prng.uint32(), latencyMs });
    this.#vital = new VitalFailures(this.#disk);
  }

  run(): FaultResult {
    const { fault, lives, mode } = this.#round;
    this.#disk.faults.add(fault);
    for (let life = 0; life < lives && this.#problems.length === 0; life += 1) {
      this.#live(false);
      this.#disk = this.#disk.crash(mode);
    }
    this.#disk.faults.clear();
    // Twice, since the files that the first life writes must be readable, too.
    for (let life = 0; life < 2 && this.#problems.length === 0; life += 1) {
      this.#live(true);
      this.#disk = this.#disk.crash(mode);
    }
    const { acknowledged } = this.#ledger;
    const { hits } = this.#disk.faults;
    const ended = this.#ended;
    const survived = this.#survived;
    const vital = this.#vital.files;
    return { problems: this.#problems, hits, ended, survived, acknowledged, vital };
  }

  #live(isWhole: boolean): void {
    let fatal: Error | null = null;
    let member: SimMember | null = null;
    this.#vital.first = null;
    try {
      member = this.#start((error) => (fatal ??= error));
    } catch (error) {
      fatal ??= error as Error;
    }
    try {
      if (member !== null) this.#work(member, () => fatal !== null);
    } catch (error) {
      // A failed read of a running member ends the program, which reports it
      // (docs/guides/corruption.md).
      if (error instanceof DiskError) fatal ??= error;
      else this.#problems.push(`thrown, not told: ${String((error as Error).stack)}`);
    }
    member?.die();
    if (fatal === null) {
      this.#survived += isWhole ? 0 : 1;
      this.#problems.push(...this.#vital.ofSurvivor);
    } else {
      this.#ended += 1;
      const problem = isWhole ? "a whole disk failed" : misnamed(fatal, this.#round.fault);
      if (problem !== null) this.#problems.push(`${problem}: ${String(fatal)}`);
    }
  }

  #start(onFatal: (error: Error) => void): SimMember {
    const { snapshotCount, walSegmentBytes, config } = SHAPE;
    const seed = this.#prng.uint32();
    return new SimMember({
      clock: this.#clock,
      disk: memberDisk(this.#disk, this.#round.isEncrypted, seed),
      seed,
      snapshotCount,
      walSegmentBytes,
      config,
      onFatal,
    });
  }

  #work(member: SimMember, isFatal: () => boolean): void {
    const { replica } = member;
    const ledger = this.#ledger;
    const until = (what: string, condition: () => boolean): void => {
      if (this.#clock.runUntil(() => isFatal() || condition(), STUCK_MS)) return;
      this.#problems.push(`${what}: neither done nor failed`);
    };
    until("start", () => replica.isReady);
    if (isFatal()) return;
    const verdict = ledger.check(replica.store);
    this.#problems.push(...verdict.problems);
    if (verdict.problems.length > 0) return;
    ledger.adopt(replica.store, verdict);
    const target = ledger.acknowledged + ANSWERS;
    const isOver = (): boolean => ledger.acknowledged >= target || isFatal();
    new Clients({
      member,
      ledger,
      prng: this.#prng,
      clients: CLIENTS,
      largeChance: LARGE_CHANCE,
      isOver,
    }).start();
    until("load", isOver);
    let isClosed = false;
    replica.close(() => (isClosed = true));
    if (!this.#clock.runUntil(() => isClosed, STUCK_MS)) {
      this.#problems.push("close does not end");
    }
  }
}

/** Checks how a fault was reported. Returns the problem, or null. */
export function misnamed(error: Error, { code }: Fault): string | null {
  const cause = error instanceof StartError ? error.cause : error;
  if (!(cause instanceof DiskError)) return "ended by another error";
  if (cause.code !== code) return `told as ${cause.code}`;
  const { kind, remedy } = diskFault(cause);
  if (kind !== KINDS[code] || remedy === "") return `told as ${kind}`;
  return error.message.includes(code) ? null : "the message does not name the fault";
}
