import type { Disk } from "../../../src/platform/disk.ts";
import type { HardState } from "../../../src/raft/types.ts";
import type { MemberConfig } from "../../../src/replica/config.ts";
import { damagedPart } from "../../../src/replica/repair/damage.ts";
import { Marks } from "../../../src/storage/marks.ts";
import { RecheckError, StartError } from "../../../src/replica/start-error.ts";
import type { Victim } from "../../../src/sim/cluster/nemesis-target.ts";
import type { CrashMode } from "../../../src/sim/world/disk.ts";
import { listMember } from "../../../src/storage/encryption/directory.ts";
import { replicaDirsOf } from "../../../src/storage/member-dirs.ts";
import { readWal, validSnapshots, WalError } from "../../../src/storage/wal/wal.ts";
import type { ClusterWorld, Machine } from "../cluster/world.ts";
import type { Tally } from "../seeds/tally.ts";
import { contentOf, DIRECTORIES } from "./files.ts";

/** A supervisor starts a member this long after its process has exited. */
const RESTART_MS = 1000;

/** What a member's log held before a repair. */
interface Promises {
  readonly hardState: HardState;
  readonly lastIndex: number;
  readonly lastTerm: number;
}

/** What the hosts of one simulation share. */
export interface HostOptions {
  readonly world: ClusterWorld;
  readonly tally: Tally;
  /** Unexpected ends of members, and broken promises. */
  readonly problems: string[];
}

/** A machine with a supervisor. It checks that each repair keeps the promises of its member. */
export class RepairHost implements Victim<object> {
  readonly machine: Machine;
  /** True from an injected damage until the member has started without finding any. */
  isDamaged = false;
  /** The ids whose log was lost. None of them may run again. */
  readonly lostIds = new Set<bigint>();
  /** The contents of the files that repairs have set aside, by path. None may change. */
  readonly setAside = new Map<string, Uint8Array>();
  /** Called when the member runs again after a repair. */
  onRepaired = (): void => {};
  /** Called when a repair begins. */
  onRepair = (): void => {};
  onStart = (): void => {};
  /** Called when a run has opened and checked its replica. */
  onOpen = (): void => {};
  isRepairing = false;
  /** Whether a running member may stop with a remedy for the operator. */
  mayStop = false;
  /** The flags of its next processes, beside those of the world. */
  flags: Partial<MemberConfig> = {};
  /** Why the last process has exited; null once a later process serves. */
  exit: Error | null = null;
  readonly #options: HostOptions;
  readonly #diskMs: Machine["diskMs"];
  #promises: Promises | null = null;
  #wasRepaired = false;
  /** Counts crashes, each of which cancels a restart by the supervisor. */
  #crashes = 0;
  #lastId = 0n;

  constructor(options: HostOptions, machine: Machine) {
    this.#options = options;
    this.machine = machine;
    this.#diskMs = { ...machine.diskMs };
  }

  get name(): string {
    return this.machine.name;
  }

  get running(): object | null {
    return this.machine.run;
  }

  get isStalled(): boolean {
    return this.machine.isStalled;
  }

  get isServing(): boolean {
    return this.machine.member?.host.isServing === true;
  }

  /** The files as the member sees them. */
  get disk(): Disk {
    return this.#options.world.diskOf(this.machine);
  }

  get marks(): Marks {
    return new Marks(this.disk, "data");
  }

  /** The id under which the member has run last. */
  get id(): bigint {
    return this.#lastId;
  }

  crash(mode: CrashMode): void {
    if (this.isRepairing && mode === "power") this.#options.tally.count("repair cut off");
    this.isRepairing = false;
    this.#crashes += 1;
    this.#options.world.kill(this.machine, mode);
  }

  start(): void {
    if (this.running !== null) return;
    this.onStart();
    const events = {
      onRepair: () => {
        this.#promises ??= this.#readPromises();
        this.isRepairing = this.#wasRepaired = true;
        this.onRepair();
      },
      onOpen: () => this.#opened(),
      onServing: () => void (this.exit = null),
      onExit: (error: Error) => this.#exited(error),
    };
    this.#options.world.boot(this.machine, events, this.flags);
  }

  /** To be called when a fatal fault stops the member. */
  failed(error: Error): void {
    const { problems, tally } = this.#options;
    if (this.mayStop && error instanceof StartError) return;
    if (!this.machine.run!.wantsRestart) problems.push(`${this.name} ended: ${error.stack}`);
    tally.count(error instanceof RecheckError ? "segment scrubbed" : "found while running");
  }

  #exited(error: Error): void {
    const { world, tally, problems } = this.#options;
    if (!(error instanceof StartError) && damagedPart(error) === null) {
      problems.push(`${this.name} exited without a remedy: ${error.stack}`);
    }
    if (this.isRepairing) tally.count("repair refused");
    this.isRepairing = this.#wasRepaired = false;
    this.exit = error;
    const crashes = this.#crashes;
    world.clock.startTimer(RESTART_MS, () => {
      if (this.#crashes === crashes) this.start();
    });
  }

  /** Call when the member gets another directory. */
  forgetDirectory(): void {
    this.setAside.clear();
    this.#promises = null;
    this.#wasRepaired = false;
  }

  stall(): void {
    this.#options.world.stall(this.machine);
  }

  resume(): void {
    this.#options.world.resume(this.machine);
  }

  setRate(): void {}

  slowDisk(times: number): void {
    const { min, max } = this.#diskMs;
    Object.assign(this.machine.diskMs, { min: min * times, max: max * times });
  }

  #readPromises(): Promises | null {
    const place = { disk: this.disk, dir: replicaDirsOf(this.disk, DIRECTORIES).walDir };
    try {
      const start = validSnapshots(place).at(-1);
      if (start === undefined) return null;
      const { hardState, entries, lastEntryIndex: lastIndex } = readWal(place, start);
      return hardState && { hardState, lastIndex, lastTerm: entries.at(-1)?.term ?? start.term };
    } catch (error) {
      if (error instanceof WalError) return null;
      throw error;
    }
  }

  #opened(): void {
    const { tally, problems } = this.#options;
    const { member } = this.machine;
    const { memberId } = member!.replica.start;
    if (this.lostIds.has(memberId)) problems.push(`${this.name} runs again without its log`);
    const isSame = memberId === this.#lastId;
    if (isSame) this.#checkPromises();
    this.#promises = null;
    this.#lastId = memberId;
    this.isDamaged = false;
    this.#checkSetAside();
    this.onOpen();
    if (this.#wasRepaired) {
      tally.count(isSame ? "database replaced" : "rejoined");
      this.onRepaired();
    }
    this.isRepairing = this.#wasRepaired = false;
  }

  #checkSetAside(): void {
    const { disk } = this.machine;
    for (const [path, bytes] of this.setAside) {
      if (contentOf(disk, path).equals(bytes)) continue;
      this.#options.problems.push(`${this.name} has overwritten ${path}`);
    }
    for (const path of listMember(disk, DIRECTORIES).files) {
      if (path.includes("/damaged/")) this.setAside.set(path, contentOf(disk, path));
    }
  }

  /** A member that keeps its id must keep its term, its vote and what it has acknowledged. */
  #checkPromises(): void {
    if (this.#promises === null) return;
    const { problems, tally } = this.#options;
    const { hardState: before, lastIndex, lastTerm } = this.#promises;
    const { start } = this.machine.member!.replica;
    const { term, vote, commit } = start.hardState;
    if (term < before.term || (term === before.term && vote !== before.vote)) {
      problems.push(`${this.name} has forgotten its vote of term ${before.term}`);
    }
    if (commit < before.commit) problems.push(`${this.name} has forgotten entry ${before.commit}`);
    // A log may become shorter only if a later leader has overwritten its end.
    if (start.lastIndex < lastIndex && start.snapshotTerm === lastTerm) {
      problems.push(`${this.name} has dropped its entries up to ${lastIndex}`);
    }
    if (start.lastIndex > start.snapshotIndex) tally.count("log kept");
  }
}
