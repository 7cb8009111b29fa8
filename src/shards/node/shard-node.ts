// The shards that one process holds, and its connections to those of the others.

import { damaged } from "../../consensus/multi/files.ts";
import { MultiRaft, SEGMENT_BYTES } from "../../consensus/multi/multi-raft.ts";
import type { TimerHandle } from "../../platform/clock.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import type { MemberConfig } from "../../replica/config.ts";
import type { KeySpaceHost } from "../../replica/key-space/host.ts";
import { proposalTimeoutMs } from "../../service/propose/proposer.ts";
import { Balancer } from "../placement/balancer.ts";
import { Mover } from "../placement/mover.ts";
import type { Layout } from "../protocol/layout.ts";
import { appliedIndexOf } from "../protocol/shard-state.ts";
import type { ShardDatabase } from "../store/shard-database.ts";
import type { Control } from "./control.ts";
import { memberError } from "./damage.ts";
import { sharedDirOf } from "./directory.ts";
import { Link } from "./link.ts";
import { PeerStreams, type PeerStreamsOptions } from "./peer-streams.ts";
import { ShardDriver } from "./shard-driver.ts";
import { ShardReplica } from "./shard-replica.ts";
import { ShardServer } from "./shard-server.ts";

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
  readonly database: ShardDatabase;
  /** A Raft snapshot of the control group replaces these two. */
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
  readonly raft: MultiRaft<ShardReplica>;
  readonly link: Link;
  readonly streams: PeerStreams;
  readonly driver: ShardDriver;
  readonly #options: ShardNodeOptions;
  readonly #server: ShardServer;
  readonly #memory: MemoryAccount;
  readonly #mover: Mover;
  readonly #balancer: Balancer;
  /** Shards that wait for the database to catch up. */
  readonly #paused = new Set<number>();
  #timer: TimerHandle = 0;
  /** From then on, a new replica begins with a Raft snapshot. */
  #hasStarted = false;

  /** @throws Error if the log is damaged, DamagedStoreError, DiskError. */
  constructor(options: ShardNodeOptions) {
    const { platform, config, memberId, layout, database, control } = options;
    const { clock, scheduler, random } = platform;
    const electionTicks = Math.floor(config.electionTimeoutMs / config.heartbeatIntervalMs);
    const requestTimeoutMs = proposalTimeoutMs(config.electionTimeoutMs);
    const raft = (): MultiRaft<ShardReplica> => this.raft;
    this.#options = options;
    this.streams = new PeerStreams({
      clock,
      network: platform.network,
      clusterId: options.clusterId,
      urlsOf: options.urlsOf,
      forks: () => options.host().forks,
    });
    this.#server = new ShardServer({
      clock,
      scheduler,
      database,
      raft,
      patienceMs: config.electionTimeoutMs,
      onCommand: () => control().checkQuota(),
      isDiskShort: () => control().isDiskShort,
      memory: platform.memory.account("replies"),
    });
    this.driver = new ShardDriver({
      memberId,
      clock,
      scheduler,
      database,
      electionTicks,
      raft,
      control,
      onExecuted: (shard, executed) => this.#server.advanced(shard, executed),
    });
    this.link = new Link({
      memberId,
      clock,
      random,
      patienceMs: 2 * requestTimeoutMs,
      send: (to, message) => this.raft.send(to, message),
      onOrphanedFreeze: (shard, slot) => {
        if (shard >= layout.all.length) return;
        control().propose({ case: "abort", value: { parts: [{ shard, slot, steps: [] }] } });
      },
      serve: (request, onAnswer) => this.#server.serve(request, onAnswer),
    });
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
      host: options.host,
      control,
      isReachable: options.isReachable,
    });
    database.discardAllBut(layout.all);
    this.#memory = platform.memory.account("multiRaft");
    this.raft = this.#newRaft(electionTicks, requestTimeoutMs);
  }

  #newRaft(electionTicks: number, requestTimeoutMs: number): MultiRaft<ShardReplica> {
    const options = this.#options;
    const { platform, config, memberId, database } = options;
    const { scheduler, random } = platform;
    const onChange = (shard: number): void => this.driver.changed(shard);
    const onPause = (shard: number): void => void this.#paused.add(shard);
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
      createStateMachine: (shard) => {
        const needsSnapshot = this.#hasStarted;
        return new ShardReplica({ shard, database, random, onChange, onPause, needsSnapshot });
      },
      deleteStorage: (shard) => database.clear(shard),
      onMessage: (from, message) => this.link.receive(from, message),
      onFailure: (error) => options.onFatal(memberError(config, error)),
    });
  }

  /** At the first start, creates the shards of the first placement. @throws DamagedFileError */
  start(): void {
    const { platform, config, layout, database, memberId } = this.#options;
    // An empty replica would apply the log as if the restored keys had never existed.
    if (layout.beginsWithKeys(memberId) && !database.isRestored) {
      throw damaged(`${sharedDirOf(config)}/db`, "it lacks the keys of the restored snapshot");
    }
    for (const shard of layout.all) {
      if (this.raft.status(shard) !== undefined || appliedIndexOf(database.open(shard)) === 0)
        continue;
      throw damaged(`${sharedDirOf(config)}/log`, `it has lost shard ${shard}`);
    }
    // A failure of the disk is reported through `onFailure`.
    for (const shard of layout.all)
      this.raft.createGroup(shard, layout.firstReplicasOf(shard), () => {});
    for (const shard of this.raft.groups()) this.driver.changed(shard);
    this.#hasStarted = true;
    this.#timer = platform.clock.startTimer(config.heartbeatIntervalMs, this.#tick);
  }

  /** Sends new writes to other members, and transfers all leaderships. */
  handOver(done: () => void): void {
    this.#server.isLeaving = true;
    this.#mover.handOver(done);
  }

  /** Nothing is applied or answered afterwards. Calls `done` when the log is closed. */
  stop(done: () => void): void {
    const { clock, scheduler } = this.#options.platform;
    clock.cancelTimer(this.#timer);
    this.raft.close(() => done());
    this.#memory.close();
    scheduler.stop();
  }

  readonly #tick = (): void => {
    const { platform, config, database } = this.#options;
    const nowMs = platform.clock.monotonicMs();
    this.#timer = platform.clock.startTimer(config.heartbeatIntervalMs, this.#tick);
    this.#memory.set(this.raft.memoryBytes);
    this.link.expire(nowMs);
    this.#server.expire(nowMs);
    this.driver.tick();
    if (!this.#server.isLeaving) {
      this.#mover.tick();
      this.#balancer.tick();
    }
    database.tick(nowMs);
    const paused = [...this.#paused];
    this.#paused.clear();
    for (const shard of paused) this.raft.resume(shard);
  };
}
