// One instance, from its first batch until it doubts its state. A process then starts a new one.

import { EtcdError } from "../../client/index.ts";
import { logRequestFault } from "../../platform/logger.ts";
import { RETRY_MS } from "../../platform/sched/retry.ts";
import { SLICE_MS } from "../../platform/sched/scheduler.ts";
import { CONNECTIONS_LOST } from "../common/follow/failure.ts";
import { isRefused } from "../common/tokens.ts";
import { randomBytes, type ZkPlatform, type ZkSettings } from "./server/settings.ts";
import { ZkService } from "./server/service.ts";
import type { Command } from "./state/machine.ts";
import type { TreeNode } from "./state/tree.ts";
import { ZkAppender } from "./store/appender.ts";
import { ZkAudit } from "./store/audit.ts";
import { advanceCheckpoint, CheckpointConflict } from "./store/checkpoint.ts";
import { type Confirmation, ZkFollower } from "./store/follower.ts";
import { BATCH_ENTRIES_MAX } from "./store/formats.ts";
import { LEASE_SECONDS, type ZkLease } from "./store/lease.ts";
import type { StoreLink } from "./store/link.ts";
import type { Loaded } from "./store/load.ts";
import { splitName, type StoredBatch, type ZkLog } from "./store/log.ts";

/** Several renewals may fail before the lease ends. */
const RENEWAL_MS = 1000;
/** The pause between confirmations, and between checks of the sessions, unless those are short. */
const TICK_MS = 250;
/** A confirmation must be renewed within a third of a timeout, and may be slow once. */
const TICKS_PER_TIMEOUT = 12;
/** Of the time between two confirmations, all but this many ticks is taken for an outage. */
const COUNTED_TICKS_MAX = 2;
/** A checkpoint is due this long after a write, or when the log has this part of its limit. */
const CHECKPOINT = { delayMs: 2000, fullness: 1 / 4 } as const;
/** Each younger instance leaves a checkpoint to the older ones for this much longer. */
const TAKEOVER_MS = 20_000;
/** An instance without writes notices after this time that the cluster would refuse them. */
const PROBE_MS = 2000;
/** The pause between the pages of the audit. A pass over 100,000 nodes takes seven minutes. */
const AUDIT_MS = 1000;
/**
 * A TTL node that an instance has only loaded is watched for its TTL, but for at most this long.
 * Otherwise regular restarts would keep a node with a long TTL for ever.
 */
const LOADED_TTL_MS_MAX = 3_600_000;
const ID_BYTES = 8;

export interface InstanceOptions {
  readonly platform: ZkPlatform;
  readonly settings: ZkSettings;
  readonly link: StoreLink;
  readonly loaded: Loaded;
  /** It must have been granted. */
  readonly lease: ZkLease;
}

/** Runs the loops of an instance. The first one that fails ends the link, and so all others. */
export class ZkInstance {
  readonly id: string;
  readonly log: ZkLog;
  readonly service: ZkService;
  readonly #options: InstanceOptions;
  readonly #link: StoreLink;
  readonly #appender: ZkAppender;
  readonly #follower: ZkFollower;
  readonly #audit: ZkAudit;
  /** When this instance has applied the last write of each TTL node. Monotonic. */
  readonly #refreshedMs = new WeakMap<TreeNode, number>();
  readonly #loadedMs: number;
  #auditMs = -Infinity;
  #confirmation: Confirmation | null = null;
  #confirmedMs: number;
  /** The start of the last confirmation, even if it lacked this instance. */
  #caughtUpMs = -Infinity;
  /** The end of the last confirmation that had this instance. */
  #answeredMs: number;
  #hasJoined = false;
  #isAnnouncing = false;
  readonly #tickMs: number;
  #readFailure: Error | null = null;
  #checkpointFailure: Error | null = null;
  /** The last time at which the checkpoint was complete or has made a step. */
  #checkpointMs: number;
  #sliceEndMs = 0;
  #isLeaving = false;

  constructor(options: InstanceOptions) {
    const { platform, link, loaded, lease } = options;
    this.id = randomBytes(platform.random, ID_BYTES).toString("hex");
    this.log = loaded.log;
    this.#options = options;
    this.#link = link;
    this.#confirmedMs = this.#checkpointMs = link.clock.monotonicMs();
    this.#answeredMs = this.#loadedMs = this.#confirmedMs;
    this.#tickMs = Math.min(TICK_MS, options.settings.sessionTimeoutMsMin / TICKS_PER_TIMEOUT);
    const catchUp = (): Promise<void> => this.#catchUp();
    this.#appender = new ZkAppender(link, this.log, { id: this.id, lease, catchUp });
    this.#follower = new ZkFollower(link, loaded, (batch) => this.#apply(batch));
    this.#audit = new ZkAudit(link, this.log);
    this.service = new ZkService(this.log.machine, this.id, (proposal, host) =>
      this.#appender.propose(proposal, host),
    );
  }

  /** The time since the state was last known to be current. */
  get ageMs(): number {
    return this.#link.clock.monotonicMs() - this.#confirmedMs;
  }

  /** True for the oldest instance, which does the work that needs only one. */
  get isJanitor(): boolean {
    return this.#confirmation?.instances[0] === this.id;
  }

  /** The number of instances that had their lease at the last confirmation. */
  get instanceCount(): number {
    return this.#confirmation?.instances.length ?? 0;
  }

  /** Why the shortest sessions cannot be served; null if they can. */
  get unreadiness(): string | null {
    if (this.ageMs <= this.#options.settings.sessionTimeoutMsMin / 3) return null;
    const cause = this.#readFailure ? explain(this.#readFailure) : "it does not answer in time";
    return `cannot follow the cluster: ${cause}`;
  }

  /** Why writes fail or wait; null if they do not. */
  get writeProblem(): string | null {
    const { refusal, isHung } = this.#appender;
    if (refusal !== null)
      return `cannot write or delete nodes, or open, resume or end sessions: ${explain(refusal)}`;
    if (isHung) return "a write has been waiting for the cluster for several seconds";
    if (this.#checkpointFailure) return `checkpoints fail: ${explain(this.#checkpointFailure)}`;
    if (this.log.fullness >= 1 && this.#checkpointAgeMs > CHECKPOINT.delayMs) {
      return "writes wait until a checkpoint has shortened the log";
    }
    const isFull = this.service.room.isFull(this.#link.clock.monotonicMs());
    return isFull ? "the tree is full; delete nodes, or raise --max-tree-bytes" : null;
  }

  /** Logs its first batch, and resolves when the instance can serve. @throws the link's reason */
  async start(commands: readonly Command[]): Promise<void> {
    const link = this.#link;
    const { reapIntervalMs } = this.#options.settings;
    const tickMs = this.#tickMs;
    this.#appender.run().catch(link.end);
    this.#repeat(RENEWAL_MS, () => this.#renew());
    const joined = this.#commit(commands);
    const isAwaited = () => this.service.awaitingConfirmation.size > 0 && !this.#readFailure;
    this.service.onAwaited = link.wake;
    // Without confirmations, the first batch could not get past a fault.
    this.#repeat(tickMs, () => this.#confirm(), isAwaited);
    await joined;
    this.#hasJoined = true;
    await link.until(() => this.#confirmation !== null);
    this.#repeat(tickMs, () => this.service.sessions.sweep(link.clock.monotonicMs()));
    this.#repeat(RETRY_MS.unavailable, () => this.#checkpoint().then(() => this.#auditPage()));
    this.#repeat(reapIntervalMs, () => this.#reap());
    this.#repeat(PROBE_MS, () => this.#appender.probe());
  }

  /** Lets the janitor write a last checkpoint, so that the keys of a stopped tree are current. */
  async leave(limitMs: number): Promise<void> {
    this.#isLeaving = true;
    const isLast = this.#confirmation?.instances.length === 1;
    if (isLast) await this.#link.until(() => this.#isCheckpointed, limitMs);
  }

  get #isCheckpointed(): boolean {
    return this.log.fullness === 0 && this.#confirmation?.stored.checkpoint.delta === undefined;
  }

  get #checkpointAgeMs(): number {
    return this.#link.clock.monotonicMs() - this.#checkpointMs;
  }

  #repeat(pauseMs: number, work: () => void | Promise<void>, isDue = () => false): void {
    const loop = async (): Promise<never> => {
      for (;;) {
        await work();
        await this.#link.until(isDue, pauseMs);
      }
    };
    loop().catch(this.#link.end);
  }

  async #commit(commands: readonly Command[]): Promise<void> {
    let left = commands.length;
    const done = (): void => (--left === 0 ? this.#link.wake() : undefined);
    for (const entry of commands) this.#appender.propose({ entry, done });
    await this.#link.until(() => left === 0);
  }

  async #apply(batch: StoredBatch): Promise<void> {
    const { clock, logger } = this.#options.platform;
    const proposals = this.#appender.take(batch);
    this.service.sessions.onBatch(splitName(batch.name)[0], this.log.zxidAt(batch.revision));
    let at = 0;
    for (const outcome of this.log.apply(batch)) {
      if ("fault" in outcome) logRequestFault(logger, outcome.fault);
      for (const { node } of outcome.changes) {
        const isRefreshed = node.record.ttlMs > 0 && node.record.mzxid === this.log.machine.zxid;
        if (isRefreshed) this.#refreshedMs.set(node, clock.monotonicMs());
      }
      this.service.onApplied(outcome, proposals[at++]);
      if (clock.monotonicMs() < this.#sliceEndMs) continue;
      await this.#link.nextIteration();
      // A shorter slice than that of the input would let the requests of others pile up.
      this.#sliceEndMs = clock.monotonicMs() + 2 * SLICE_MS.input;
    }
  }

  /** Only a confirmed instance renews its lease, so that the others end a stuck one's sessions. */
  #renew(): void {
    if (this.ageMs <= LEASE_SECONDS * 1000) this.#options.lease.renew();
  }

  async #catchUp(): Promise<void> {
    const nowMs = this.#link.clock.monotonicMs();
    await this.#link.until(() => this.#caughtUpMs >= nowMs);
  }

  async #confirm(): Promise<void> {
    const confirmation = await this.#follower.confirm().catch((error: unknown) => {
      if (!(error instanceof EtcdError)) throw error;
      this.#readFailure = error;
    });
    if (confirmation === undefined) return;
    this.#appender.checkApplied(confirmation.startMs);
    const { lease } = this.#options;
    const own = confirmation.holders.find(({ id }) => id === this.id);
    this.#caughtUpMs = confirmation.startMs;
    lease.term = confirmation.term;
    lease.isLost = own === undefined;
    const isAnnounced = own !== undefined && own.record.term! >= lease.term;
    if (!isAnnounced && this.#hasJoined) this.#announce();
    if (own === undefined) this.#readFailure = new Error("the instance's lease has ended");
    else this.#onConfirmed(confirmation, isAnnounced);
    this.#link.wake();
  }

  #onConfirmed(confirmation: Confirmation, isAnnounced: boolean): void {
    const nowMs = this.#link.clock.monotonicMs();
    const { sessions } = this.service;
    // Another instance may be ending the sessions that this one could not serve meanwhile.
    if (this.unreadiness !== null) sessions.sweep(nowMs);
    const gapMs = nowMs - this.#answeredMs;
    // Resuming a session is a write, so a cluster that takes none is as good as away.
    const isWritable = this.#appender.refusal === null && !this.#appender.isHung;
    const countedMs = isWritable ? Math.min(gapMs, COUNTED_TICKS_MAX * this.#tickMs) : 0;
    if (countedMs < gapMs) sessions.excuse(gapMs - countedMs, nowMs);
    const couldWrite = isAnnounced && this.log.fullness < 1;
    this.#options.lease.revokeSilent(confirmation.holders, couldWrite ? countedMs : 0);
    const hasMoved = confirmation.stored.modRevision !== this.#confirmation?.stored.modRevision;
    this.#confirmation = confirmation;
    this.#confirmedMs = confirmation.startMs;
    this.#answeredMs = nowMs;
    this.#readFailure = null;
    if (hasMoved || this.#isCheckpointed) this.#checkpointMs = nowMs;
    if (this.#isCheckpointed || (hasMoved && !this.isJanitor)) this.#checkpointFailure = null;
    this.service.onConfirmed(confirmation);
  }

  /** Writes a batch that changes nothing. It has the current term, and restores a missing key. */
  #announce(): void {
    if (this.#isAnnouncing || this.#appender.refusal !== null) return;
    this.#isAnnouncing = true;
    const done = (): void => void (this.#isAnnouncing = false);
    this.#appender.propose({ entry: { type: "settings" }, done });
  }

  async #checkpoint(): Promise<void> {
    const { instances, stored } = this.#confirmation!;
    const delayMs = CHECKPOINT.delayMs + instances.indexOf(this.id) * TAKEOVER_MS;
    const isUrgent = this.isJanitor && (this.#isLeaving || this.log.fullness > CHECKPOINT.fullness);
    if (this.#isCheckpointed || !(isUrgent || this.#checkpointAgeMs > delayMs)) return;
    try {
      await advanceCheckpoint(this.#link, this.log, stored);
      this.#checkpointFailure = null;
    } catch (error) {
      if (!(error instanceof EtcdError || error instanceof CheckpointConflict)) throw error;
      // The confirmations report an outage, and its end.
      if (error instanceof EtcdError && !this.#link.isSuspended) this.#checkpointFailure = error;
      await this.#link.sleep(RETRY_MS.background);
    }
    const endMs = this.#link.clock.monotonicMs();
    await this.#link.until(() => this.#confirmedMs >= endMs);
  }

  /** Runs between checkpoints, when the keys must not change. */
  async #auditPage(): Promise<void> {
    const { clock, logger } = this.#options.platform;
    const { checkpoint } = this.#confirmation!.stored;
    if (!this.isJanitor || checkpoint.delta || clock.monotonicMs() < this.#auditMs) return;
    this.#auditMs = clock.monotonicMs() + AUDIT_MS;
    const keys = await this.#audit.step(checkpoint).catch((error: unknown) => {
      if (!(error instanceof EtcdError)) throw error;
      return [];
    });
    if (keys.length === 0) return;
    logger.log("warn", "another program has changed keys of the tree; they are being reset", {
      count: keys.length,
      first: keys[0],
      remedy: "Change nodes with a ZooKeeper client, and let only this program write the prefix.",
    });
    // An entry that changes nothing makes a checkpoint due.
    this.#appender.propose({ entry: { type: "settings" }, done: () => {} });
  }

  async #reap(): Promise<void> {
    if (!this.isJanitor) return;
    const { machine } = this.log;
    const { rules } = this.#confirmation!;
    if (rules > machine.settings.rules) await this.#commit([{ type: "settings", rules }]);
    const due = [...machine.reapable(this.#link.clock.wallMs(), (node) => this.#isOld(node))];
    // Expiries of sessions share the queue, and must not wait behind all of these.
    while (due.length > 0) await this.#commit(due.splice(-BATCH_ENTRIES_MAX));
  }

  /** A node's `mtime` comes from another host's clock, so its TTL must also pass on this one. */
  #isOld(node: TreeNode): boolean {
    const { ttlMs } = node.record;
    const refreshedMs = this.#refreshedMs.get(node);
    const nowMs = this.#link.clock.monotonicMs();
    if (refreshedMs !== undefined) return nowMs - refreshedMs > ttlMs;
    return nowMs - this.#loadedMs > Math.min(ttlMs, LOADED_TTL_MS_MAX);
  }
}

/** The message of an error of the cluster, with a remedy if there is one. */
export function explain(error: Error): string {
  if (isRefused(error)) {
    return `${error.message}; give skein zookeeper a --user that may read and write --prefix`;
  }
  // A link cancels its calls when it is suspended.
  if (error instanceof EtcdError && error.code === "Canceled") return CONNECTIONS_LOST;
  if (!(error instanceof EtcdError && error.code === "NoSpace")) return error.message;
  return (
    `${error.message}; compact and defragment the cluster, then run \`skeinctl alarm disarm\`. ` +
    "If the alarm returns, raise the members' --quota-backend-bytes, and disarm it again"
  );
}
