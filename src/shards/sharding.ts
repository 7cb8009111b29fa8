// Everything that `--shards` adds to a process. Only a sharded member loads this folder.

import type { Sliced } from "../base/sliced.ts";
import type { PeerConnection } from "../consensus/transport/snapshot-receiver.ts";
import type { Transport } from "../consensus/transport/transport.ts";
import { type ProcessPlatform, releaseResources } from "../platform/sched/resources.ts";
import { scopeResources } from "../platform/sched/resources.ts";
import type { MemberConfig } from "../replica/config.ts";
import type { Replica } from "../replica/replica.ts";
import { type DamageError, StartError, UnknownClusterError } from "../replica/start-error.ts";
import type { ServiceContext } from "../service/service.ts";
import { walExists } from "../storage/wal/wal.ts";
import type { Exchange, Serve } from "../wire/http1/server.ts";
import { ShardService } from "./api/shard-service.ts";
import { claimFiles, shardDamage } from "./node/damage.ts";
import { openLayout, sharedDirOf } from "./node/directory.ts";
import { type LogTuning, ShardNode } from "./node/shard-node.ts";
import type { Layout } from "./protocol/layout.ts";
import type { Ledger } from "./protocol/ledger.ts";
import type { Placement } from "./protocol/placement.ts";
import { openingShardDatabase, type ShardDatabase } from "./store/shard-database.ts";

export { adoptLayout, controlConfig } from "./node/directory.ts";

export interface ShardingOptions {
  readonly platform: ProcessPlatform;
  /** Of the control group. It tells which members are reachable. */
  readonly transport: Transport;
  readonly onFatal: (error: Error) => void;
  readonly shardLogTuning?: LogTuning;
}

/** What `opening` finds. */
interface Files {
  readonly config: MemberConfig;
  readonly layout: Layout;
  /** See `ShardRules.layout`. */
  readonly layoutLine: string;
  readonly database: ShardDatabase;
}

/** For `ReplicaHostOptions`. */
export function newSharding(options: ShardingOptions): Sharding {
  return new Sharding(options);
}

/**
 * The life cycle: `opening`, then `extend` and `opened` for the control replica, and `close`. All
 * but the last are repeated when a Raft snapshot replaces that replica; the shards keep running.
 */
export class Sharding {
  readonly #options: ShardingOptions;
  readonly #platform: ProcessPlatform;
  #files: Files | null = null;
  #control: { replica: Replica; service: ShardService } | null = null;
  #node: ShardNode | null = null;
  /** Callbacks for the end of `#stop`; null once it has ended. */
  #afterStop: (() => void)[] | null = [];
  #isStopped = false;

  constructor(options: ShardingOptions) {
    this.#options = options;
    this.#platform = scopeResources(options.platform);
  }

  /** This, `ledger`, `placement` and `database` exist from `opened` on. */
  get node(): ShardNode {
    return this.#node!;
  }

  get ledger(): Ledger {
    return this.#control!.service.sequencer.ledger;
  }

  get placement(): Placement {
    return this.#control!.service.sequencer.placement;
  }

  get database(): ShardDatabase {
    return this.#files!.database;
  }

  /** Opens the database. Takes the result of `controlConfig`. @throws StartError, BoltError */
  *opening(config: MemberConfig): Sliced<void> {
    if (this.#files !== null) return;
    const platform = this.#platform;
    const isNew = !walExists({ disk: platform.disk, dir: config.walDir });
    if (isNew && config.initialCluster.length === 0) throw new UnknownClusterError();
    const layout = openLayout(platform.disk, platform.crypto, config);
    claimFiles(platform.disk, config);
    const path = `${sharedDirOf(config)}/db`;
    try {
      const database = yield* openingShardDatabase(platform, config, path, this.#options.onFatal);
      this.#files = { config, ...layout, database };
    } catch (error) {
      throw shardDamage(config, error) ?? error;
    }
    try {
      yield* this.#files.database.indexingAll(this.#files.layout.all);
    } catch (error) {
      // `opened` meets the damage again. With the database open, only a restart can repair it.
      if (this.damageOf(error) === null) throw error;
    }
  }

  /** For `ReplicaOptions.extend`. */
  readonly extend = (context: ServiceContext, replica: Replica): ShardService => {
    const files = this.#files!;
    const service = new ShardService({
      layout: files.layout,
      database: files.database,
      context,
      replica,
      heartbeatMs: files.config.heartbeatIntervalMs,
      node: () => this.node,
      isReachable: this.#isReachable,
    });
    const { placement } = service.sequencer;
    const canLose = placement.canLose.bind(placement);
    replica.membership.shards = { layout: files.layoutLine, canLose };
    this.#control = { replica, service };
    return service;
  };

  /** Starts the shards, once a control replica is open. @throws Error for damaged files. */
  opened(): void {
    try {
      if (this.#node === null) this.#startNode();
    } catch (error) {
      const damage = this.damageOf(error);
      if (damage === null) throw error;
      // The control replica is open, so only a restart can repair the member.
      this.#options.onFatal(damage);
      throw new StartError(damage.message, damage.remedy);
    }
    this.node.driver.ledgerChanged();
  }

  /** The error for self-repair if `error` shows damage of the shards' files; otherwise null. */
  damageOf(error: unknown): DamageError | null {
    return this.#files === null ? null : shardDamage(this.#files.config, error);
  }

  /** Begins a graceful shutdown: transfers the leaderships of shards. `done` is always called. */
  handOver(done: () => void): void {
    if (this.#node === null || this.#isStopped) done();
    else this.#node.handOver(done);
  }

  readonly #isReachable = (member: bigint): boolean =>
    this.#options.transport.activeSinceMs(member) !== null;

  #startNode(): void {
    const { memberId, clusterId } = this.#control!.replica.start;
    // The node stops its scheduler before the database, which needs one, is closed.
    this.#node = new ShardNode({
      config: this.#files!.config,
      layout: this.#files!.layout,
      database: this.#files!.database,
      platform: scopeResources(this.#platform),
      memberId,
      clusterId,
      urlsOf: (member) => this.#control!.replica.membership.get(member)?.peerUrls ?? [],
      control: () => this.#control!.service.sequencer,
      replica: () => this.#control!.replica,
      isReachable: this.#isReachable,
      logTuning: this.#options.shardLogTuning ?? {},
      onFatal: this.#options.onFatal,
    });
    this.#node.start();
  }

  /** Takes a request of the peer port. Returns null if it is not for the shards. */
  servePeer(exchange: Exchange, connection: PeerConnection): ReturnType<Serve> | null {
    return this.node.streams.serve(exchange, connection);
  }

  /** After a fatal fault: nothing more is committed, sent or applied. */
  fail(): void {
    this.#files?.database.seal();
    this.#stop();
  }

  /** May be called in any phase but during `opening`, and more than once. */
  close(done: () => void): void {
    this.#stop();
    const closeFiles = (): void => {
      const database = this.#files?.database;
      this.#files = null;
      if (database === undefined) return done();
      database.close(() => {
        releaseResources(this.#platform);
        done();
      });
    };
    if (this.#afterStop === null) closeFiles();
    else this.#afterStop.push(closeFiles);
  }

  #stop(): void {
    if (this.#isStopped) return;
    this.#isStopped = true;
    const stopped = (): void => {
      const callbacks = this.#afterStop!;
      this.#afterStop = null;
      for (const callback of callbacks) callback();
    };
    if (this.#node === null) stopped();
    else this.#node.stop(stopped);
  }
}
