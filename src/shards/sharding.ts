// Everything that `--shards` adds to a process. Only a sharded member loads this folder.

import type { Sliced } from "../base/sliced.ts";
import type { PeerConnection } from "../consensus/transport/snapshot-receiver.ts";
import { type ProcessPlatform, releaseResources } from "../platform/sched/resources.ts";
import { scopeResources } from "../platform/sched/resources.ts";
import type { MemberConfig } from "../replica/config.ts";
import type { KeySpaceHost } from "../replica/key-space/host.ts";
import type { KeySpaceProvider, OpenPath, ProviderOptions } from "../replica/key-space/provider.ts";
import { StartError, UnknownClusterError } from "../replica/start-error.ts";
import type { KeySpace } from "../service/key-space.ts";
import { walExists } from "../storage/wal/wal.ts";
import type { Exchange, Serve } from "../wire/http1/server.ts";
import { ShardedKeySpace } from "./api/sharded-key-space.ts";
import { claimFiles, shardDamage } from "./node/damage.ts";
import { openLayout, sharedDirOf } from "./node/directory.ts";
import { type LogTuning, ShardNode } from "./node/shard-node.ts";
import type { Layout } from "./protocol/layout.ts";
import type { Ledger } from "./protocol/ledger.ts";
import type { Placement } from "./protocol/placement.ts";
import { GroupFiles } from "./store/group-files.ts";

export { adoptLayout, controlConfig } from "./node/directory.ts";

/** What `opening` finds. */
interface Files {
  readonly config: MemberConfig;
  readonly layout: Layout;
  /** See `MembershipRules.layout`. */
  readonly layoutLine: string;
  readonly groups: GroupFiles;
}

/**
 * The shards of a process. The member's replica is their control group. The shards keep running
 * when a Raft snapshot replaces that replica.
 */
export class Sharding implements KeySpaceProvider {
  readonly #options: ProviderOptions;
  readonly #logTuning: LogTuning;
  readonly #platform: ProcessPlatform;
  /** It reserves the page cache, so a repair that repeats `opening` uses it again. */
  #groups: GroupFiles | null = null;
  #files: Files | null = null;
  #control: { host: KeySpaceHost; keySpace: ShardedKeySpace } | null = null;
  #node: ShardNode | null = null;
  /** Callbacks for the end of `#stop`; null once it has ended. */
  #afterStop: (() => void)[] | null = [];
  #isStopped = false;

  constructor(options: ProviderOptions, logTuning: LogTuning = {}) {
    this.#logTuning = logTuning;
    this.#options = options;
    this.#platform = scopeResources(options.platform);
  }

  /** This, `ledger`, `placement` and `files` exist from `opened` on. */
  get node(): ShardNode {
    return this.#node!;
  }

  get ledger(): Ledger {
    return this.#control!.keySpace.sequencer.ledger;
  }

  get placement(): Placement {
    return this.#control!.keySpace.sequencer.placement;
  }

  get files(): GroupFiles {
    return this.#files!.groups;
  }

  /** Opens the databases. Takes the result of `controlConfig`. @throws StartError, BoltError */
  *opening(config: MemberConfig): Sliced<void> {
    if (this.#files !== null) return;
    const platform = this.#platform;
    const isNew = !walExists({ disk: platform.disk, dir: config.walDir });
    if (isNew && config.initialCluster.length === 0) throw new UnknownClusterError();
    const layout = openLayout(platform.disk, platform.crypto, config);
    claimFiles(platform.disk, config);
    const dir = `${sharedDirOf(config)}/groups`;
    this.#groups ??= new GroupFiles({ platform, config, dir, onFailure: this.#options.onFatal });
    yield* this.#groups.openingAll();
    this.#files = { config, ...layout, groups: this.#groups };
  }

  newKeySpace(host: KeySpaceHost): KeySpace {
    const { layout, layoutLine, groups: files } = this.#files!;
    const keySpace = new ShardedKeySpace({
      host,
      layout,
      files,
      node: () => this.node,
      isReachable: this.#isReachable,
    });
    const { placement } = keySpace.sequencer;
    const canLose = placement.canLose.bind(placement);
    host.membership.rules = { layout: layoutLine, choosesVoters: true, canLose };
    this.#control = { host, keySpace };
    return keySpace;
  }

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
  damageOf(error: unknown): StartError | null {
    return this.#files === null ? null : shardDamage(this.#files.config, this.files, error);
  }

  /** Begins a graceful shutdown: transfers the leaderships of shards. `done` is always called. */
  handOver(done: () => void): void {
    if (this.#node === null || this.#isStopped) done();
    else this.#node.handOver(done);
  }

  readonly #isReachable = (member: bigint): boolean =>
    this.#options.transport.activeSinceMs(member) !== null;

  #startNode(): void {
    const { memberId, clusterId } = this.#control!.host;
    // The node stops its scheduler before the database, which needs one, is closed.
    this.#node = new ShardNode({
      config: this.#files!.config,
      layout: this.#files!.layout,
      files: this.files,
      splitter: () => this.#control!.keySpace.splitter,
      platform: scopeResources(this.#platform),
      memberId,
      clusterId,
      urlsOf: (member) => this.#control!.host.membership.get(member)?.peerUrls ?? [],
      control: () => this.#control!.keySpace.sequencer,
      host: () => this.#control!.host,
      isReachable: this.#isReachable,
      logTuning: this.#logTuning,
      onFatal: this.#options.onFatal,
    });
    this.#node.start();
  }

  /** Takes a request of the peer port. Returns null if it is not for the shards. */
  servePeer(exchange: Exchange, connection: PeerConnection): ReturnType<Serve> | null {
    return this.node.streams.serve(exchange, connection);
  }

  /** The lock of the shared log, and the database of one group. */
  openPaths(): readonly OpenPath[] {
    if (this.#node === null || this.#isStopped) return [];
    const databases = this.files.all.values().map(({ path }) => ({ path, isDatabase: true }));
    const lock = `${sharedDirOf(this.#files!.config)}/log/lock`;
    return [{ path: lock, isDatabase: false }, ...databases.take(1)];
  }

  freeze(): void {
    this.#node?.freeze();
  }

  /** After a fatal fault: nothing more is committed, sent or applied. */
  fail(): void {
    this.#files?.groups.seal();
    this.#stop();
  }

  /** May be called in any phase but during `opening`, and more than once. */
  close(done: () => void): void {
    this.#stop();
    const closeFiles = (): void => {
      const groups = this.#files?.groups;
      this.#files = null;
      if (groups === undefined) return done();
      groups.close(() => {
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
