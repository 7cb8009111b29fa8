import { MetricsRegistry } from "../../../src/base/metrics/registry.ts";
import { PeerPort } from "../../../src/edge/peer/peer-port.ts";
import type { Disk } from "../../../src/platform/disk.ts";
import { nodeCrypto } from "../../../src/platform/node/crypto.ts";
import { type ProcessPlatform, withResources } from "../../../src/platform/sched/resources.ts";
import type { HardState } from "../../../src/raft/types.ts";
import { joinCluster } from "../../../src/replica/bootstrap/join.ts";
import { type MemberConfig, memberConfig } from "../../../src/replica/config.ts";
import { damagedPart, joinedBefore, pendingDamage } from "../../../src/replica/repair/damage.ts";
import { Marks } from "../../../src/replica/repair/marks.ts";
import { Repairs } from "../../../src/replica/repair/repair.ts";
import { RecheckError } from "../../../src/replica/start-error.ts";
import { prepareDirectories } from "../../../src/replica/storage/directories.ts";
import type { Victim } from "../../../src/sim/cluster/nemesis-target.ts";
import type { CrashMode } from "../../../src/sim/world/disk.ts";
import { virtualPasswords } from "../../../src/sim/world/passwords.ts";
import { ProcessClock } from "../../../src/sim/world/process-clock.ts";
import { SeededRandom } from "../../../src/sim/world/random.ts";
import { VirtualResolver } from "../../../src/sim/world/resolver.ts";
import { readWal, validSnapshots, WalError, walExists } from "../../../src/storage/wal/wal.ts";
import type { ClusterWorld, Machine } from "../cluster/world.ts";
import type { Tally } from "../seeds/tally.ts";
import { SILENT } from "../sim-member.ts";

/** A supervisor starts a member this long after it has given up. */
const RESTART_MS = 1000;
/** Interval at which a started member checks whether it can publish its name. */
const LOOK_MS = 100;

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
  readonly seed: number;
}

/**
 * A machine that starts, stops and repairs its member as `src/member/member.ts` does. A repair is a
 * process of its own here, so faults can end it at any step.
 */
export class RepairHost implements Victim<object> {
  readonly machine: Machine;
  /** True from an injected damage until the member has started without finding any. */
  isDamaged = false;
  /** The ids whose log was lost. None of them may run again. */
  readonly lostIds = new Set<bigint>();
  /** Called when the member runs again after a repair. */
  onRepaired = (): void => {};
  /** Called when a repair begins. */
  onRepair = (): void => {};
  readonly #options: HostOptions;
  #repair: ProcessClock | null = null;
  #promises: Promises | null = null;
  #wasRepaired = false;
  #starts = 0;
  #lastId = 0n;

  constructor(options: HostOptions, machine: Machine) {
    this.#options = options;
    this.machine = machine;
  }

  get name(): string {
    return this.machine.name;
  }

  get running(): object | null {
    return this.machine.member ?? this.#repair;
  }

  get isStalled(): boolean {
    return this.machine.isStalled;
  }

  get config(): MemberConfig {
    return memberConfig({ dataDir: "data", ...this.#options.world.configOf(this.machine) });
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
    if (this.#repair !== null && mode === "power") this.#options.tally.count("repair cut off");
    this.#repair?.die();
    this.#repair = null;
    this.#options.world.kill(this.machine, mode);
  }

  start(): void {
    if (this.running !== null) return;
    const { config, machine } = this;
    this.#starts += 1;
    prepareDirectories(this.disk, config);
    const pending = pendingDamage(this.disk, config);
    if (pending !== null) return this.#runRepair((_platform, repair) => repair(pending));
    if (this.#starts > 1 && !walExists({ disk: this.disk, dir: config.walDir })) {
      // As an operator would: with `new`, a member whose peers are all away would bootstrap again.
      machine.state = "existing";
      return this.#runRepair((platform, repair) => {
        joinCluster(platform, this.config, (refusal) => {
          repair(refusal ?? joinedBefore(this.disk, this.config) ?? new Error("it may join"));
        });
      });
    }
    try {
      this.#options.world.start([machine]);
    } catch (error) {
      if (damagedPart(error) === null) throw error;
      this.crash("kill");
      return this.#runRepair((_platform, repair) => repair(error as Error));
    }
    this.#started();
  }

  /** To be called when the member cannot go on. */
  failed(error: Error): void {
    const { world, problems, tally } = this.#options;
    const { member } = this.machine;
    if (member === null) return;
    if (!member.host.fail(this.config, error)) problems.push(`${this.name} ended: ${error.stack}`);
    tally.count(error instanceof RecheckError ? "segment scrubbed" : "found while running");
    // In a later step, not while the member's own code is running.
    member.die();
    world.clock.startTimer(0, () => {
      if (this.machine.member !== member) return;
      this.crash("kill");
      this.start();
    });
  }

  stall(): void {
    this.#options.world.stall(this.machine);
  }

  resume(): void {
    this.#options.world.resume(this.machine);
  }

  setRate(): void {}

  slowDisk(): void {}

  #runRepair(begin: (platform: ProcessPlatform, repair: (cause: Error) => void) => void): void {
    const { world, tally, problems } = this.#options;
    const clock = new ProcessClock(world.clock);
    this.#repair = clock;
    const platform = this.#platformOn(clock);
    const peerPort = new PeerPort(platform);
    const { address } = this.config.listenPeerUrls[0]!;
    platform.network.listen(
      address,
      (socket) => peerPort.accept(socket),
      () => {},
    );
    this.#promises ??= this.#readPromises();
    this.onRepair();
    begin(platform, (cause) => {
      new Repairs(platform, peerPort).repair(this.config, cause, (error) => {
        if (error === null) this.#wasRepaired = true;
        else if (error === cause) tally.count("repair refused");
        else problems.push(`the repair of ${this.name} failed: ${error.stack}`);
        clock.startTimer(error === null ? 0 : RESTART_MS, () => {
          this.crash("kill");
          this.start();
        });
      });
    });
  }

  #platformOn(clock: ProcessClock): ProcessPlatform {
    const { world, seed } = this.#options;
    return withResources({
      clock,
      disk: this.disk,
      network: world.network.host(this.name),
      resolver: new VirtualResolver(world.clock),
      random: new SeededRandom(seed + this.#starts),
      crypto: { ...nodeCrypto, passwords: virtualPasswords(clock) },
      logger: world.logger?.with({ m: this.name }) ?? SILENT,
      metrics: new MetricsRegistry(),
    });
  }

  #readPromises(): Promises | null {
    const place = { disk: this.disk, dir: this.config.walDir };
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

  #started(): void {
    const { world, tally, problems } = this.#options;
    const { member } = this.machine;
    const { memberId } = member!.replica.start;
    if (this.lostIds.has(memberId)) problems.push(`${this.name} runs again without its log`);
    const isSame = memberId === this.#lastId;
    if (isSame) this.#checkPromises();
    this.#promises = null;
    this.#lastId = memberId;
    this.isDamaged = false;
    if (this.#wasRepaired) {
      tally.count(isSame ? "database replaced" : "rejoined");
      this.onRepaired();
    }
    this.#wasRepaired = false;
    const publishing = world.publishing(this.machine);
    const look = (): void => {
      if (this.machine.member !== member) return;
      if (this.isStalled || publishing.next().done !== true) world.clock.startTimer(LOOK_MS, look);
    };
    look();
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
