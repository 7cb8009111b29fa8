// The composition root: the client port, and one instance after another behind it.
//
// Differences from ZooKeeper that the guide leaves out:
// - A client that has been silent for a third of its timeout gets its events only after its next
//   ping or request.
// - A new ACL applies to the very next write, even one that is already on its way.
// - A connection with a wrong session password does not disconnect the session's owner.
// - After a restore, a client may retry for about one timeout before it learns of its expiry. An
//   instance that was cut off serves reads of the lost history for up to a third of a timeout.
// - While writes are refused, `isro` and `srvr` report read-only. That includes a tree with no room
//   for 1 MiB (at most a quarter of its limit), or for a write refused in the last minute.

import type { Client } from "../../client/index.ts";
import { pause } from "../../client/transport/pause.ts";
import { describeBug, isBug } from "../common/follow/failure.ts";
import { FollowLoop } from "../common/follow/loop.ts";
import { explain, ZkInstance } from "./instance.ts";
import { registerMetrics } from "./metrics.ts";
import { ZkPort } from "./server/port.ts";
import type { ZkPlatform, ZkSettings } from "./server/settings.ts";
import type { Command } from "./state/machine.ts";
import { LostBatchesError } from "./store/follower.ts";
import { type Position, ZkDataError } from "./store/formats.ts";
import { ZkLease } from "./store/lease.ts";
import { checkClusterLimits, checkWritable } from "./store/limits.ts";
import { StoreLink } from "./store/link.ts";
import { load } from "./store/load.ts";
import { type SpaceReport, ZkSpace } from "./store/space.ts";

/** The time for each step of a shutdown: last replies, last checkpoint, and the lease. */
const STOP_STEP_MS = 3000;
/** A change of the health is logged within this time. */
const REPORT_MS = 1000;
/** The rest of the memory limit is for requests, replies and uncollected garbage. */
const TREE_FRACTION_MAX = 1 / 2;

export interface ZooKeeperOptions {
  readonly platform: ZkPlatform;
  /** A client that has not made a call yet. */
  readonly client: Client;
  readonly prefix: string;
  readonly settings: ZkSettings;
  /** A new limit of the tree, for all instances. Without it, the logged limit stays. */
  readonly treeBytesMax?: number | undefined;
}

/** `skein zookeeper`. It uses no clock or socket except those of its platform and its client. */
export class ZooKeeperServer {
  readonly port: ZkPort;
  readonly #options: ZooKeeperOptions;
  readonly #stopping = new AbortController();
  readonly #loop: FollowLoop;
  #instance: ZkInstance | null = null;
  #space: ZkSpace | null = null;
  #failure = "the tree is being loaded";
  /** The number of instances that have served. */
  #starts = 0;
  /** The zxid at the end of the last of them. */
  #servedZxid = 0;
  /** The last batch that a restore has lost, until an instance has logged that; else null. */
  #lostBatch: Position | null = null;
  #running: Promise<void> = Promise.resolve();

  constructor(options: ZooKeeperOptions) {
    const { platform, client, settings } = options;
    this.#options = options;
    this.port = new ZkPort(platform, settings, this);
    registerMetrics(platform.metrics, this);
    this.#loop = new FollowLoop(client, platform.logger);
  }

  /** The instance that serves; null while the tree is being loaded. */
  get instance(): ZkInstance | null {
    return this.#instance;
  }

  /** The size of the cluster's database; null while it is not known. */
  get space(): SpaceReport | null {
    return this.#space?.report ?? null;
  }

  /** How often the tree had to be loaded again. */
  get reloads(): number {
    return Math.max(this.#starts - 1, 0);
  }

  /** Why reads are refused; null if they are served. */
  unreadiness(): string | null {
    if (this.#stopping.signal.aborted) return "the program is shutting down";
    return this.#instance === null ? this.#failure : this.#instance.unreadiness;
  }

  /** Why reads or writes are refused; null if both are served. */
  problem(): string | null {
    return this.unreadiness() ?? this.#instance!.writeProblem;
  }

  /**
   * Resolves when clients are served, for which it waits as long as the cluster is unavailable.
   * @throws ZkDataError if the prefix cannot be served.
   */
  start(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#running = this.#run(resolve, reject);
      void this.#reportHealth();
    });
  }

  /** Answers the requests in flight, and closes all connections. Their sessions can move. */
  async stop(): Promise<void> {
    this.#stopping.abort();
    await this.port.drain(STOP_STEP_MS);
    // If the link ends meanwhile, the next instance writes the checkpoint.
    await this.#instance?.leave(STOP_STEP_MS).catch(() => {});
    this.#loop.stop();
    await this.#running;
  }

  #run(onServing: () => void, onRefused: (error: Error) => void): Promise<void> {
    const { platform, client, prefix } = this.#options;
    return this.#loop.run({
      newLink: () => {
        const link = new StoreLink(client.namespace(prefix), platform.clock);
        link.signal.addEventListener("abort", () => this.#onEnded(link.signal.reason));
        return link;
      },
      follow: (link) => this.#runInstance(link, onServing),
      onFailure: (reason) => {
        if (!(reason instanceof ZkDataError) || this.#starts > 0) return;
        this.#loop.stop();
        onRefused(reason);
      },
    });
  }

  #onEnded(reason: unknown): void {
    if (this.#instance !== null) this.#servedZxid = this.#instance.log.machine.zxid;
    if (reason instanceof LostBatchesError) this.#lostBatch ??= reason.position;
    this.#failure = isBug(reason)
      ? describeBug(reason)
      : `cannot follow the cluster: ${explain(reason as Error)}`;
    this.#instance = null;
    this.#space = null;
    this.port.serve(null);
  }

  async #runInstance(link: StoreLink, onServing: () => void): Promise<void> {
    const { platform, client, settings, treeBytesMax } = this.#options;
    const isFirst = this.#starts === 0;
    // An instance starts with a write. Without this check, each attempt would read the whole tree.
    await checkWritable(link);
    if (isFirst) await checkClusterLimits(link);
    const loaded = await load(link, isFirst);
    const lease = new ZkLease(link);
    await lease.grant();
    const instance = new ZkInstance({ platform, settings, link, loaded, lease });
    // A member that has run on a wrong directory for a while has lost nothing.
    const isLost = this.#lostBatch !== null && !loaded.log.includes(this.#lostBatch);
    const isRestored = isLost || loaded.log.machine.zxid < this.#servedZxid;
    const commands: Command[] = [{ type: "join", isRestored }];
    if (isFirst && treeBytesMax) commands.push({ type: "settings", treeBytesMax });
    if (isRestored)
      platform.logger.log("warn", "a restore has lost writes, so all sessions expire");
    try {
      await instance.start(commands);
      link.signal.throwIfAborted();
      this.#starts++;
      this.#lostBatch = null;
      this.#instance = instance;
      this.port.serve(instance.service);
      const nodes = instance.log.machine.tree.size;
      platform.logger.log("info", "loaded the tree", { instance: instance.id, nodes });
      onServing();
      if (isFirst) this.#advise(instance);
      this.#watchSpace(link);
      await link.sleep(Infinity);
    } catch (error) {
      link.end(error);
    }
    if (!this.#stopping.signal.aborted) {
      platform.logger.log("warn", "loading the tree again", { reason: this.#failure });
    }
    // If this fails, the lease ends by itself.
    await client.lease.revoke(lease.id, { timeoutMs: STOP_STEP_MS }).catch(() => {});
  }

  #advise({ log }: ZkInstance): void {
    const { logger, memory } = this.#options.platform;
    const { treeBytesMax } = log.machine.settings;
    if (treeBytesMax > memory.limitBytes * TREE_FRACTION_MAX) {
      logger.log("warn", "a full tree would not fit the memory limit", {
        treeBytesMax,
        remedy: "Set --max-tree-bytes to at most half of the memory limit.",
      });
    }
  }

  #watchSpace(link: StoreLink): void {
    const { platform, client, settings } = this.#options;
    this.#space = new ZkSpace({
      link,
      maintenance: client.maintenance,
      logger: platform.logger,
      retentionMs: settings.compactionRetentionMs,
    });
    this.#space.run().catch(link.end);
  }

  async #reportHealth(): Promise<void> {
    const { platform, client } = this.#options;
    const { signal } = this.#stopping;
    for (let reported: string | null = null; ;) {
      await pause(client.platform, REPORT_MS, signal);
      if (signal.aborted) return;
      const reason = this.problem();
      if (reason === reported) continue;
      if (reason === null) platform.logger.log("info", "serving all requests");
      else platform.logger.log("warn", "not serving all requests", { reason });
      reported = reason;
    }
  }
}
