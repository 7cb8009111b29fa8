import { assert } from "../../base/assert.ts";
import { type ByteSpan, newSpan } from "../../base/span.ts";
import type { Entry } from "../../raft/types.ts";
import { RELEASE_QUEUE, ReplayRouter } from "../../federation/replay.ts";
import { addToKeyHash } from "../../shards/changes/key-hash.ts";
import type { Applier } from "../../state/apply/applier.ts";
import { type Committer, MAINTAIN_BYTES } from "../../state/apply/committer.ts";
import { OfflineState } from "../../state/apply/offline-state.ts";
import type { ApplyHook } from "../../state/apply/results.ts";
import type { Lessor } from "../../state/lease/lessor.ts";
import { allKeys } from "../../state/mvcc/store/kv-store.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import type { BoltBackend } from "../../storage/bolt/tree/bolt-backend.ts";
import { BlockingDisk } from "../../storage/restore/blocking-disk.ts";
import { BackupError } from "../../programs/backup/target.ts";
import { addToDigest } from "../../programs/backup/watch/digests.ts";
import { decodeKeyValue } from "../../proto/gen/mvccpb.ts";
import { writeLease } from "../../storage/schema/leases.ts";
import type { World } from "../world.ts";
import { EffectReplay } from "./effect-replay.ts";
import { ttlToStore } from "./watch-replay.ts";

/** Stored changes that one step of a compaction or hash handles. */
const STEP_CHANGES = 10_000;
/** raftpb.EntryType of a request. */
const NORMAL = 0;

type ReplayWorld = Pick<World, "disk" | "clock" | "hashSeed">;

/**
 * Applies log entries to a database file, with the state machine of a member. It ignores the
 * membership, which a restore replaces. All methods may throw DiskError.
 */
export class Replay implements Disposable {
  readonly store: KvStore;
  readonly lessor: Lessor;
  readonly effects: EffectReplay;
  readonly #world: ReplayWorld;
  readonly #disk: BlockingDisk;
  readonly #backend: BoltBackend;
  readonly #committer: Committer;
  readonly #applier: Applier;
  readonly #router: ReplayRouter;

  /** Stops at `lastRevision`. @throws BoltError, SchemaError, DamagedStoreError. */
  constructor(world: ReplayWorld, path: string, lastRevision = Infinity) {
    this.#world = world;
    this.#disk = new BlockingDisk(world.disk);
    const state = new OfflineState({ disk: this.#disk, path }, world.hashSeed);
    this.store = state.store;
    this.lessor = state.lessor;
    this.#backend = state.backend;
    this.#committer = state.committer;
    this.#router = new ReplayRouter(state, state.backend, lastRevision);
    this.effects = new EffectReplay(state.store, lastRevision);
    const hook: ApplyHook = {
      isBlocked: false,
      applyEntry: (entry, run) => this.#router.applyEntry(entry, run),
      applyRequest: ({ index }, _id, request, leases) => this.effects.apply(index, request, leases),
    };
    this.#applier = state.newApplier(world.clock, hook, 0);
  }

  /** The index of the last log entry that the file contains. */
  get appliedIndex(): number {
    return this.#committer.applied.index;
  }

  /** Applies the next entry of the log. */
  apply(entry: Omit<Entry, "type"> & { readonly type: number }): void {
    if (entry.type !== NORMAL) return;
    while (this.#applier.apply([entry as Entry], 0) === 0);
    this.#disk.settle();
    if (!this.#router.wasSeeded) return;
    throw new BackupError(
      `this standby was seeded again after revision ${this.store.currentRevision}; ` +
        "restore up to that revision, or from a later backup",
    );
  }

  /**
   * Ends the replay of a standby as a promotion would: applies the requests that the primary may
   * have acknowledged. Returns their number.
   */
  applyQueue(): number {
    const { queued } = this.#router;
    const { index, term } = this.#committer.applied;
    if (queued > 0) this.apply({ type: NORMAL, index: index + 1, term, data: RELEASE_QUEUE });
    return queued;
  }

  /** Does what a member does in the background, which keeps the file and the memory small. */
  maintain(): void {
    const { store } = this;
    while (store.finishedCompactRevision !== store.compactRevision) {
      const state = store.compactStep(STEP_CHANGES);
      this.commit();
      if (state === "idle") break;
    }
    while (this.#committer.maintain() || store.maintain(MAINTAIN_BYTES));
  }

  /** HashKV at a revision that the store has. */
  hash(revision: number): number {
    const { clock } = this.#world;
    const job = this.store.newHash(revision, clock.monotonicMs());
    while (!job.step(STEP_CHANGES, clock.monotonicMs()));
    return job.hash;
  }

  /** Shards.KeyHash at a revision that the store has. */
  keyHash(revision: number): number {
    let hash = 0;
    for (const stored of this.#keysAt(revision)) hash = addToKeyHash(hash, stored);
    return hash;
  }

  /** `WatchProof.keys` at a revision that the store has. */
  keysDigest(revision: number): number {
    let digest = 0;
    for (const { bytes, start, end } of this.#keysAt(revision))
      digest = addToDigest(digest, bytes.subarray(start, end));
    return digest;
  }

  /**
   * Ends the replay of a watch: stores the leases that the keys name, without which these keys
   * would never expire. Returns the number of leases whose TTL is not known.
   */
  storeLeases(): number {
    const ids = new Set<bigint>();
    for (const { bytes, start, end } of this.#keysAt(this.store.currentRevision))
      ids.add(decodeKeyValue(bytes, start, end).lease);
    ids.delete(0n);
    let guessed = 0;
    for (const id of ids) {
      const recorded = this.effects.ttls.get(id);
      const ttl = ttlToStore(recorded, this.lessor.has(id));
      if (ttl === null) continue;
      writeLease(this.#backend, { id, ttl, remaining: 0 });
      if (recorded === undefined) guessed += 1;
    }
    return guessed;
  }

  /** Each span is valid until the next one. */
  *#keysAt(revision: number): Generator<ByteSpan, void, undefined> {
    const cursor = this.store.newCursor();
    const stored = newSpan();
    for (cursor.open(allKeys(), revision); cursor.next();) {
      assert(this.store.readKeyValue(cursor, stored), "the revision is not compacted");
      yield stored;
    }
  }

  /** Writes the applied entries to the file. */
  commit(): void {
    this.#committer.commit();
    this.#disk.settle();
  }

  [Symbol.dispose](): void {
    if (this.#backend.isIdle) this.#backend.close();
  }
}
