// Watches the log, and confirms by linearizable reads that the state is current.

import { type KeyValue, ops } from "../../../client/index.ts";
import type { InstanceRecord } from "./appender.ts";
import type { StoredCheckpoint } from "./checkpoint.ts";
import { decodeCheckpoint, Key } from "./formats.ts";
import type { StoreLink } from "./link.ts";
import { type Loaded, positionOf, storedBatch } from "./load.ts";
import type { StoredBatch, ZkLog } from "./log.ts";

/** A read or a watch that makes no progress for this long is tried at another member. */
const ATTEMPT_MS = 1500;
/** Progress reports keep an idle watch ahead of compactions, in case it has to resume. */
const PROGRESS_MS = 5000;
const RESTORED = "the cluster was restored, or the prefix was changed by another program";

/** What the cluster had at some time after `startMs`. The instance has applied all of it. */
export interface Confirmation {
  /** Monotonic. */
  readonly startMs: number;
  /** All entries at that time had a lower zxid. */
  readonly zxidBound: number;
  /** The instances that had their lease, the oldest first. */
  readonly instances: readonly string[];
  /** The newest version of the rules that all of them know. */
  readonly rules: number;
  readonly stored: StoredCheckpoint;
}

/** Passes each batch to its owner once, in the order of revisions. */
export class ZkFollower {
  readonly #link: StoreLink;
  readonly #log: ZkLog;
  /** All batches up to this revision are applied. */
  #revision: number;
  #watch = new AbortController();
  /** Doubles while new watches bring nothing, because a large response needs time. */
  #patienceMs = ATTEMPT_MS;

  constructor(link: StoreLink, { log, revision }: Loaded) {
    this.#link = link;
    this.#log = log;
    this.#revision = revision;
    link.signal.addEventListener("abort", () => this.#watch.abort(link.signal.reason), {
      once: true,
    });
  }

  /** Runs until the link ends. `apply` must apply the batch to the log. @throws Error */
  async run(apply: (batch: StoredBatch) => Promise<void>): Promise<never> {
    const link = this.#link;
    for (;;) {
      link.signal.throwIfAborted();
      const { signal } = (this.#watch = new AbortController());
      const watch = link.store.watch(Key.log, {
        prefix: true,
        startRevision: this.#revision + 1,
        without: ["delete"],
        progressIntervalMs: PROGRESS_MS,
        signal,
      });
      try {
        for await (const { events, revision } of watch) {
          for (const { kv } of events) {
            link.signal.throwIfAborted();
            await apply(storedBatch(kv)).catch(link.end);
            link.wake();
          }
          this.#revision = Math.max(this.#revision, revision);
        }
        throw new Error("the client was closed");
      } catch (error) {
        if (!signal.aborted) throw error;
      }
    }
  }

  /**
   * Waits until all batches that are in the log now are applied.
   * @throws EtcdError if the read fails; Error if the cluster has another history or state.
   */
  async confirm(): Promise<Confirmation> {
    const [link, log] = [this.#link, this.#log];
    const startMs = link.clock.monotonicMs();
    const [known, knownRevision] = [log.position, this.#revision];
    const success = [
      ops.get(Key.head),
      ops.get(Key.checkpoint),
      ops.get(Key.instances, { prefix: true }),
    ];
    const { header, responses } = await link.store.kv.runTxn({ success }, link.limits(ATTEMPT_MS));
    const [[headKey], [checkpointKey], instanceKeys] = responses.map((each): readonly KeyValue[] =>
      each.kind === "range" ? each.result.kvs : [],
    );
    const head = positionOf(headKey);
    if (head.batches < known.batches || header.revision < knownRevision) throw new Error(RESTORED);
    await this.#reach(head.revision);
    if (!log.includes(head) || checkpointKey === undefined) throw new Error(RESTORED);
    const checkpoint = decodeCheckpoint(checkpointKey.value);
    log.cover(checkpoint);
    // A copied key has no lease, and would stand for a live instance for ever.
    const live = instanceKeys.filter(({ lease }) => lease !== 0n);
    live.sort((a, b) => a.createRevision - b.createRevision);
    return {
      startMs,
      zxidBound: log.zxidAt(head.revision + 1),
      instances: live.map((kv) => kv.keyText().slice(Key.instances.length)),
      rules: Math.min(...live.map((kv) => kv.json<InstanceRecord>().rules)),
      stored: { checkpoint, modRevision: checkpointKey.modRevision },
    };
  }

  async #reach(revision: number): Promise<void> {
    const reached = (): number => Math.max(this.#log.position.revision, this.#revision);
    while (reached() < revision) {
      const before = reached();
      const hasMoved = await this.#link.until(() => reached() > before, this.#patienceMs);
      this.#patienceMs = hasMoved ? ATTEMPT_MS : 2 * this.#patienceMs;
      if (!hasMoved) this.#watch.abort();
    }
  }
}
