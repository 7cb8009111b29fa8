import type { Prng } from "../../../src/base/prng.ts";
import type { Disk } from "../../../src/platform/disk.ts";
import { VirtualClock } from "../../../src/sim/world/clock.ts";
import { type CrashMode, VirtualDisk } from "../../../src/sim/world/disk.ts";
import { SimMember } from "../sim-member.ts";
import { Clients } from "./clients.ts";
import type { Ledger } from "./ledger.ts";
import { memberDisk } from "../encryption.ts";

/**
 * Virtual time in ms after which a member that is not ready, or does not answer, counts as stuck.
 */
export const STUCK_MS = 600_000;

/**
 * Longest time of a disk operation, in ms, which differs between worlds. On a slow disk, a commit
 * takes longer than the time until the next one, so operations overlap that never do on a fast one.
 */
const SLOWEST_MS = [2, 15, 80];

const BURST_ANSWERS_MAX = 50;
/**
 * Pause between two bursts of requests, in ms: several ticks, so that background work can run.
 */
const PAUSE_MS = 350;

/**
 * Sizes of a member in these tests. They are so small that snapshots, new segments and the removal
 * of old files happen all the time.
 */
export interface Shape {
  readonly snapshotCount: number;
  readonly walSegmentBytes: number;
  /** Number of segments and of snapshot files that are kept. */
  readonly filesMax: number;
  readonly clients: number;
  /** Entries that are kept behind a snapshot. With few, a start passes over the oldest segments. */
  readonly catchupEntries?: number;
  /** The share of values of 4 KiB to 1 MiB; default 0. */
  readonly largeChance?: number;
  readonly isEncrypted?: boolean;
}

/** Options that all lives of a test share. */
export interface LifeOptions {
  readonly shape: Shape;
  /** Wraps the disk, to inject a fault between it and the member. */
  readonly wrapDisk?: ((disk: VirtualDisk) => Disk) | undefined;
}

/** When and how a process crashes. */
export interface CrashPlan {
  /** Number of changing disk operations before the crash. */
  readonly after: number;
  readonly mode: CrashMode;
  readonly seed: number;
}

/** A disk and the clock of its world. */
export interface World {
  readonly clock: VirtualClock;
  readonly disk: VirtualDisk;
}

/**
 * What a crashed process left. `step` describes the disk operation that did not happen any more.
 */
export interface Crashed extends World {
  readonly ledger: Ledger;
  readonly step: string;
}

/** Options of `Life.load`. */
export interface LoadOptions {
  /** Returns true to end the load early. */
  readonly isOver?: () => boolean;
  /** True when clients also compact; default true. */
  readonly compact?: boolean;
  /** Upper limit for the size of most values, in bytes. */
  readonly valueBytesMax?: number;
}

/** Is called with a description before each disk operation that changes something. */
export type BeforeChange = (step: string) => void;

/** Makes a world with an empty disk. */
export function newWorld(seed: number, beforeChange: BeforeChange): World {
  const clock = new VirtualClock();
  const latencyMs = { min: 0.05, max: SLOWEST_MS[seed % SLOWEST_MS.length]! };
  const disk = new VirtualDisk({
    clock,
    seed,
    latencyMs,
    beforeChange: (op, path) => beforeChange(`${op} ${path}`),
  });
  return { clock, disk };
}

/** Copies the disk into a new world as it would be after a crash at this moment. */
export function crashNow(
  disk: VirtualDisk,
  plan: Pick<CrashPlan, "mode" | "seed">,
  beforeChange: BeforeChange = () => {},
): World {
  const clock = new VirtualClock();
  const { mode, seed } = plan;
  const hook = (op: string, path: string): void => beforeChange(`${op} ${path}`);
  return { clock, disk: disk.fork(mode, { clock, seed, beforeChange: hook }) };
}

/** One process of a member with a database file. */
export class Life {
  readonly member: SimMember;
  readonly world: World;
  readonly ledger: Ledger;
  readonly problems: string[] = [];
  /** The error with which the member has stopped, if it has. */
  fatal: Error | null = null;
  readonly #options: LifeOptions;

  /** Starts the member. @throws Error when it does not start. */
  constructor(world: World, ledger: Ledger, seed: number, options: LifeOptions) {
    const { shape, wrapDisk } = options;
    const { snapshotCount, walSegmentBytes, filesMax, catchupEntries } = shape;
    const catchup = catchupEntries === undefined ? {} : { snapshotCatchupEntries: catchupEntries };
    this.world = world;
    this.ledger = ledger;
    this.#options = options;
    this.member = new SimMember({
      clock: world.clock,
      disk: memberDisk(wrapDisk?.(world.disk) ?? world.disk, shape.isEncrypted, seed),
      seed,
      snapshotCount,
      walSegmentBytes,
      config: { maxWals: filesMax, maxSnapshots: filesMax, ...catchup },
      onFatal: (error) => {
        this.fatal ??= error;
        this.problems.push(`the member stopped: ${error.message}`);
      },
    });
  }

  /**
   * Waits until the member serves, compares its store with the ledger and continues from there.
   * `atLeast`: the newest revision that it must have; default: all that was acknowledged.
   */
  verify(atLeast?: number): void {
    const { replica } = this.member;
    if (!this.world.clock.runUntil(() => replica.isReady || this.isOver, STUCK_MS)) {
      this.problems.push("the member did not become ready");
    }
    if (this.isOver) return;
    const verdict = this.ledger.check(replica.store, atLeast);
    this.problems.push(...verdict.problems);
    this.ledger.adopt(replica.store, verdict);
  }

  get isOver(): boolean {
    return this.problems.length > 0;
  }

  /** Lets clients work until `answers` more requests are answered, or `isOver` returns true. */
  load(prng: Prng, answers: number, { isOver = () => false, ...how }: LoadOptions = {}): void {
    const target = this.ledger.acknowledged + answers;
    const isEnough = (): boolean => this.ledger.acknowledged >= target || this.isOver || isOver();
    const { clients, largeChance = 0 } = this.#options.shape;
    const { member, ledger } = this;
    new Clients({ member, ledger, prng, clients, largeChance, ...how, isOver: isEnough }).start();
    if (!this.world.clock.runUntil(isEnough, STUCK_MS)) this.problems.push("no more answers");
  }

  /** Like `load`, but with pauses in which only commits and snapshots of the log happen. */
  loadInBursts(prng: Prng, answers: number, isOver: () => boolean = () => false): void {
    const target = this.ledger.acknowledged + answers;
    while (this.ledger.acknowledged < target && !this.isOver && !isOver()) {
      this.loadBurst(prng, isOver);
    }
  }

  /** A few requests, followed by a pause. */
  loadBurst(prng: Prng, isOver: () => boolean = () => false): void {
    this.load(prng, 5 + prng.below(BURST_ANSWERS_MAX), { isOver });
    if (!isOver()) this.world.clock.runFor(PAUSE_MS);
  }

  /** Stops the member in an orderly way. */
  close(isOver: () => boolean = () => false): void {
    let isClosed = false;
    this.member.replica.close((error) => {
      isClosed = true;
      if (error !== null) this.problems.push(`close: ${error.message}`);
    });
    const isEnough = (): boolean => isClosed || this.isOver || isOver();
    if (!this.world.clock.runUntil(isEnough, STUCK_MS)) this.problems.push("close does not end");
    this.member.die();
  }
}
