// Watches the log, and confirms by linearizable reads that the state is current.

import { isDeepStrictEqual } from "node:util";
import { EtcdError, type KeyValue, ops, type TxnResult } from "../../../client/index.ts";
import { HistoryError, RESTORED } from "../../common/follow/failure.ts";
import { type PrefixFeed, PrefixFollower } from "../../common/follow/follower.ts";
import type { CallLimits } from "../../common/follow/link.ts";
import type { StoredCheckpoint } from "./checkpoint.ts";
import { decodeCheckpoint, decodeInstance, Key, type Position } from "./formats.ts";
import { positionOf, storedBatch } from "./image.ts";
import type { LeaseHolder } from "./lease.ts";
import type { StoreLink } from "./link.ts";
import type { Loaded } from "./load.ts";
import type { StoredBatch, ZkLog } from "./log.ts";

/** Progress reports show that a batch which `head` names will never arrive. */
const PROGRESS_MS = 5000;
/**
 * A revision that has risen by this much without a connection may come from the promotion of a
 * standby, which can lack writes that other instances have served.
 */
const JUMP_MIN = 2 ** 24;
const READS = [
  ops.get(Key.head),
  ops.get(Key.checkpoint),
  ops.get(Key.instances, { prefix: true }),
];

/** The cluster lacks batches that this instance has applied. */
export class LostBatchesError extends HistoryError {
  /** The last of them. */
  readonly position: Position;

  constructor(position: Position) {
    super(RESTORED);
    this.position = position;
  }
}

/** What the cluster had at some time after `startMs`. The instance has applied all of it. */
export interface Confirmation {
  /** Monotonic. */
  readonly startMs: number;
  /** All entries at that time had a lower zxid. */
  readonly zxidBound: number;
  /** The instances that had their lease, the oldest first. */
  readonly instances: readonly string[];
  /** The same instances, with their leases. */
  readonly holders: readonly LeaseHolder[];
  /** The newest version of the rules that all of them know. */
  readonly rules: number;
  /** The cluster's Raft term. */
  readonly term: number;
  readonly stored: StoredCheckpoint;
}

/** Passes each batch to its owner once, in the order of revisions. */
export class ZkFollower {
  readonly #link: StoreLink;
  readonly #log: ZkLog;
  readonly #follower: PrefixFollower;
  readonly #feed: PrefixFeed;

  /** Watches until the link ends. `apply` must apply the batch to the log. */
  constructor(link: StoreLink, loaded: Loaded, apply: (batch: StoredBatch) => Promise<void>) {
    this.#link = link;
    this.#log = loaded.log;
    this.#follower = new PrefixFollower({
      link,
      store: link.store,
      proveHistory: (revision, limits) => this.#proveHistory(revision, limits),
    });
    this.#feed = {
      prefix: Key.log,
      revision: loaded.revision,
      options: { without: ["delete"], progressIntervalMs: PROGRESS_MS },
      apply: async ({ events }) => {
        for (const { kv } of events) {
          link.signal.throwIfAborted();
          await apply(storedBatch(kv));
          this.#reached(kv.modRevision);
          link.wake();
        }
      },
    };
    this.#follower.watch(this.#feed);
  }

  /**
   * Waits until all batches that are in the log now are applied.
   * @throws EtcdError if the read fails; FollowError if the cluster has another history or state.
   */
  async confirm(): Promise<Confirmation> {
    const link = this.#link;
    const log = this.#log;
    let startMs = 0;
    const read = async (limits: CallLimits) => {
      startMs = link.clock.monotonicMs();
      const known = log.position;
      const keys = keysOf(await link.store.kv.runTxn({ success: READS }, limits));
      if (keys.head.batches < known.batches) throw new HistoryError(RESTORED);
      return keys;
    };
    const keys = await this.#follower.confirm(read, ({ head }) => head.revision);
    const { header, head, checkpointKey } = keys;
    if (!log.includes(head) || checkpointKey === undefined) throw new HistoryError(RESTORED);
    // This keeps an idle watch ahead of compactions, in case it has to resume.
    this.#reached(header.revision);
    const checkpoint = decodeCheckpoint(checkpointKey.value);
    if (checkpoint.batches < log.coveredBatches) throw new HistoryError(RESTORED);
    log.cover(checkpoint);
    // A copied key has no lease, and would stand for a live instance for ever.
    const live = keys.instanceKeys.filter(({ lease }) => lease !== 0n);
    live.sort((a, b) => a.createRevision - b.createRevision);
    const holders = live.map((kv) => {
      const id = kv.keyText().slice(Key.instances.length);
      return { id, lease: kv.lease, record: decodeInstance(id, kv.value) };
    });
    return {
      startMs,
      zxidBound: log.zxidAt(head.revision + 1),
      instances: holders.map(({ id }) => id),
      holders,
      rules: Math.min(...holders.map(({ record }) => record.rules)),
      term: header.raftTerm,
      stored: { checkpoint, modRevision: checkpointKey.modRevision },
    };
  }

  #reached(revision: number): void {
    this.#feed.revision = Math.max(this.#feed.revision, revision);
  }

  /**
   * The key `head` has the random name, the revision and the count of the last batch. So a cluster
   * that had the same `head` at `revision` has the same log up to there.
   */
  async #proveHistory(revision: number, limits: CallLimits): Promise<void> {
    const { kv } = this.#link.store;
    const { head, revision: headRevision, batches } = this.#log.position;
    const expect = ([key]: readonly KeyValue[]): void => {
      const own: Position = { head, revision: headRevision, batches };
      if (!isDeepStrictEqual(positionOf(key), own)) throw new LostBatchesError(own);
    };
    const current = await kv.range(Key.head, limits);
    if (positionOf(current.kvs[0]).batches <= batches) expect(current.kvs);
    const jump = current.header.revision - revision;
    if (jump < 0 || jump >= JUMP_MIN) throw new HistoryError(RESTORED);
    // A restore that raises the revision marks the older ones as compacted, so this read fails.
    const past = await kv.range(Key.head, { revision, ...limits }).catch((error: unknown) => {
      if (!(error instanceof EtcdError && error.code === "Compacted")) throw error;
      throw new HistoryError("the cluster was compacted or restored while it could not be reached");
    });
    expect(past.kvs);
  }
}

function keysOf({ header, responses }: TxnResult) {
  const [[headKey], checkpointKeys, instanceKeys] = responses.map((each): readonly KeyValue[] =>
    each.kind === "range" ? each.result.kvs : [],
  );
  return { header, head: positionOf(headKey), checkpointKey: checkpointKeys.at(0), instanceKeys };
}
