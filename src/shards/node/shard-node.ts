// The shards that one process holds, and its connections to those of the others.

import { MultiRaft, SEGMENT_BYTES } from "../../consensus/multi/multi-raft.ts";
import type { TimerHandle } from "../../platform/clock.ts";
import { isStalled } from "../../platform/disk.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import type { MemberConfig } from "../../replica/config.ts";
import type { KeySpaceHost } from "../../replica/key-space/host.ts";
import { Marks } from "../../storage/marks.ts";
import { proposalTimeoutMs } from "../../service/propose/proposer.ts";
import { Quota } from "../../state/apply/quota.ts";
import { Balancer, type GroupSplits } from "../placement/balancer.ts";
import { Mover } from "../placement/mover.ts";
import { missingShare, STILL_JOINING } from "../placement/share.ts";
import type { Layout } from "../protocol/layout.ts";
import { GroupChecks } from "../repair/group-checks.ts";
import { RollbackGuard } from "../repair/rollback-guard.ts";
import { Rebuilds } from "../repair/rebuilds.ts";
import type { GroupFiles } from "../store/group-files.ts";
import type { Control } from "./control.ts";
import { memberError } from "./damage.ts";
import { sharedDirOf } from "./directory.ts";
import { CutProposer } from "./cut-proposer.ts";
import { Link } from "./link.ts";
import { PeerStreams, type PeerStreamsOptions } from "./peer-streams.ts";
import { GroupDriver } from "./group-driver.ts";
import { GroupMachine } from "./group-machine.ts";
import { GroupServer } from "./group-server.ts";

/** Sizes of the shards' log, for tests. */
export interface LogTuning {
  readonly logBytes?: number;
  readonly segmentBytes?: number;
}

export interface ShardNodeOptions extends Pick<PeerStreamsOptions, "clusterId" | "urlsOf"> {
  /** With a scheduler of its own, which `stop` stops. */
  readonly platform: ProcessPlatform;
  readonly config: MemberConfig;
  readonly memberId: bigint;
  readonly layout: Layout;
  readonly files: GroupFiles;
  /** A Raft snapshot of the control group replaces these three. */
  readonly splitter: () => GroupSplits;
  readonly control: () => Control;
  readonly host: () => KeySpaceHost;
  readonly isReachable: (member: bigint) => boolean;
  readonly logTuning: LogTuning;
  readonly onFatal: (error: Error) => void;
}

/** The logs' part of the `multiRaft` account, as in the defaults. The rest is for requests. */
const LOG_FRACTION = 1 / 3;

/** Runs from `start` until `stop`. Call `stop` also if `start` fails. */
export class ShardNode {
  readonly raft: MultiRaft<GroupMachine>;
  readonly link: Link;
  readonly streams: PeerStreams;
  readonly driver: GroupDriver;
  readonly #options: ShardNodeOptions;
  readonly #server: GroupServer;
  readonly #cuts: CutProposer;
  readonly #memory: MemoryAccount;
  readonly #mover: Mover;
  readonly #balancer: Balancer;
  readonly #rebuilds: Rebuilds;
  readonly #checks: GroupChecks;
  readonly #rollbacks: RollbackGuard;
  /** Groups that wait for their files to catch up. */
  readonly #paused = new Set<number>();
  #timer: TimerHandle = 0;
  #isFrozen = false;
  /** This process has created its replicas of the groups below this id. */
  #createdBelow = 0;
  /** Null once this member has held its share. Later moves and absences do not change that. */
  #missingShare: string | null = STILL_JOINING;

  /** @throws Error if the log is damaged, DamagedStoreError, DiskError. */
  constructor(options: ShardNodeOptions) {
    const { platform, config, memberId, layout, files, control } = options;
    const { clock, scheduler } = platform;
    const electionTicks = Math.floor(config.electionTimeoutMs / config.heartbeatIntervalMs);
    const requestTimeoutMs = proposalTimeoutMs(config.electionTimeoutMs);
    const raft = (): MultiRaft<GroupMachine> => this.raft;
    this.#options = options;
    this.streams = new PeerStreams({
      clock,
      network: platform.network,
      clusterId: options.clusterId,
      urlsOf: options.urlsOf,
      forks: () => options.host().forks,
    });
    this.#cuts = new CutProposer(clock, control);
    this.#rollbacks = new RollbackGuard(options, this);
    this.#server = this.#newServer();
    this.driver = new GroupDriver({
      memberId,
      clock,
      scheduler,
      holds: files.holds,
      link: () => this.link,
      electionTicks,
      raft,
      control,
      mayPropose: this.#rollbacks.mayPropose,
      onExecuted: (group, executed) => this.#server.advanced(group, executed),
    });
    this.link = this.#newLink(requestTimeoutMs);
    this.#mover = new Mover({
      memberId,
      control,
      isReachable: options.isReachable,
      clock,
      electionTicks,
      raft,
      heartbeatMs: config.heartbeatIntervalMs,
    });
    this.#balancer = new Balancer({
      clock,
      logger: platform.logger,
      config,
      layout,
      holds: files.holds,
      splitter: options.splitter,
      host: options.host,
      control,
      isReachable: options.isReachable,
    });
    this.#memory = platform.memory.account("multiRaft");
    this.#rebuilds = new Rebuilds(options);
    this.raft = this.#newRaft(electionTicks, requestTimeoutMs);
    this.#checks = new GroupChecks(options, this, this.#rebuilds);
  }

  #newServer(): GroupServer {
    const { platform, config, files, control } = this.#options;
    const { clock, scheduler } = platform;
    return new GroupServer({
      clock,
      reads: platform.disk.reads,
      scheduler,
      files,
      raft: () => this.raft,
      control,
      cuts: this.#cuts,
      mayPropose: this.#rollbacks.mayPropose,
      patienceMs: config.electionTimeoutMs,
      hashSeed: platform.random.uint32(),
      feedMemory: platform.memory.account("watchers"),
      memory: platform.memory.account("replicaAnswers"),
    });
  }

  #newLink(requestTimeoutMs: number): Link {
    const { platform, memberId, control } = this.#options;
    return new Link({
      memberId,
      clock: platform.clock,
      random: platform.random,
      memory: platform.memory.account("replicaAnswers"),
      patienceMs: 2 * requestTimeoutMs,
      send: (to, message) => this.raft.send(to, message),
      onOrphanedFreeze: (group, slot) => {
        control().propose({ case: "abort", value: { parts: [{ group, slot, steps: [] }] } });
      },
      serve: (request, onAnswer) => {
        if (request.kind?.case === "hash")
          onAnswer(this.#checks.answer(request.group, request.kind.value));
        else this.#server.serve(request, onAnswer);
      },
    });
  }

  #newRaft(electionTicks: number, requestTimeoutMs: number): MultiRaft<GroupMachine> {
    const options = this.#options;
    const { platform, config, memberId, files } = options;
    const { scheduler } = platform;
    const onChange = (group: number): void => this.driver.changed(group);
    const onPause = (group: number): void => void this.#paused.add(group);
    const logBytes = Math.floor(this.#memory.capBytes * LOG_FRACTION);
    return new MultiRaft({
      logBytes: options.logTuning.logBytes ?? logBytes,
      segmentBytes: options.logTuning.segmentBytes ?? SEGMENT_BYTES,
      pendingBytesMax: this.#memory.capBytes - logBytes,
      id: memberId,
      dir: `${sharedDirOf(config)}/log`,
      platform,
      scheduler,
      tickMs: config.heartbeatIntervalMs,
      electionTicks,
      requestTimeoutMs,
      transport: this.streams.transport,
      createStateMachine: (group, info) => {
        const start = this.#rebuilds.check(group, info);
        const { directory } = info;
        return new GroupMachine({ group, files, onChange, onPause, start, directory });
      },
      deleteStorage: (group) => files.delete(group),
      // Coordinators learn of a new leader from its report.
      onChange: () => this.driver.report(),
      onFork: (group) => this.#checks.forked(group),
      onMessage: (from, message) => this.link.receive(from, message),
      survivesMissingFiles: true,
      onFailure: (error) => options.onFatal(memberError(config, error)),
    });
  }

  /** At the first start, creates the groups of the first placement. @throws DamagedFileError */
  start(): void {
    const { platform, config, files, layout, memberId } = this.#options;
    this.#rebuilds.checkStrayFiles(this.raft);
    const marks = new Marks(platform.disk, config.dataDir);
    const joinedId = marks.has("joined") ? marks.read("joined") : "";
    if (layout.isFirstMember(memberId) || joinedId === memberId.toString(16))
      this.#missingShare = null;
    this.#createGroups();
    files.deleteSuperseded();
    for (const group of this.raft.groups()) this.driver.changed(group);
    this.#rollbacks.tick(platform.clock.monotonicMs());
    this.#timer = platform.clock.startTimer(config.heartbeatIntervalMs, this.#tick);
  }

  /** Creates this member's replicas of new groups, unless it has or had them. */
  #createGroups(): void {
    const { placement } = this.#options.control();
    for (; this.#createdBelow < placement.nextGroup; this.#createdBelow += 1) {
      const creation = placement.creationOf(this.#createdBelow);
      // A failure of the disk is reported through `onFailure`.
      if (creation !== undefined) this.raft.createGroup(creation.group, creation.members, () => {});
    }
  }

  /** See `KeyStorage.missingShare`. */
  missingShare(): string | null {
    return this.#missingShare;
  }

  #checkShare(): void {
    const { platform, config, memberId, host, control, isReachable } = this.#options;
    if (isStalled(platform.disk)) return;
    this.#missingShare = missingShare({
      memberId,
      members: host().membership.list(),
      placement: control().placement,
      routing: control().ledger.routing,
      statusOf: (group) => this.raft.status(group),
      isReachable,
    });
    if (this.#missingShare !== null) return;
    new Marks(platform.disk, config.dataDir).set("joined", memberId.toString(16));
    platform.logger.log("info", "this member holds its share of the shards");
  }

  /** Sends new writes to other members, and transfers all leaderships. */
  handOver(done: () => void): void {
    this.#server.isLeaving = true;
    this.#mover.handOver(done);
  }

  /** Disconnects from the other members for good. The local replicas still answer queries. */
  freeze(): void {
    this.#isFrozen = true;
    this.streams.transport.close();
  }

  /** Nothing is applied or answered afterwards. Calls `done` when the log is closed. */
  stop(done: () => void): void {
    const { clock, scheduler } = this.#options.platform;
    clock.cancelTimer(this.#timer);
    this.raft.close(() => done());
    this.#cuts.stop();
    this.#memory.close();
    scheduler.stop();
  }

  /** The quota limits the sum of the groups' files. */
  readonly #quota = (): Quota => {
    const { files, host } = this.#options;
    const { configuredBytes, disk } = host().storage.quota;
    const sizes = files.sizes(() => true);
    return new Quota(sizes, configuredBytes, disk);
  };

  readonly #tick = (): void => {
    const { platform, config, files } = this.#options;
    const nowMs = platform.clock.monotonicMs();
    this.#timer = platform.clock.startTimer(config.heartbeatIntervalMs, this.#tick);
    this.#memory.set(this.raft.memoryBytes);
    this.link.expire(nowMs);
    this.#server.expire(nowMs);
    this.driver.tick();
    if (!this.#server.isLeaving && !this.#isFrozen) {
      this.#mover.tick();
      this.#balancer.tick();
    }
    for (const file of files.all.values()) file.tick(nowMs, this.#quota);
    const paused = [...this.#paused];
    this.#paused.clear();
    for (const group of paused) this.raft.resume(group);
    if (this.#isFrozen) return;
    this.#createGroups();
    this.#rollbacks.tick(nowMs);
    this.#checks.tick(nowMs);
    this.#rebuilds.tick(this.raft, nowMs);
    // Right after a start, the other members only seem to be absent.
    if (this.#missingShare !== null && this.#options.host().group.leader !== 0n) this.#checkShare();
  };
}
