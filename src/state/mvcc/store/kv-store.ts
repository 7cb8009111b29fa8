import { DISK_STALLED_MS } from "../../../platform/disk.ts";
import type { DiskReads } from "../../../platform/disk-reads.ts";
import { assert } from "../../../base/assert.ts";
import type { Sliced } from "../../../base/sliced.ts";
import type { ByteSpan } from "../../../base/span.ts";
import { newSpan } from "../../../base/span.ts";
import {
  CHANGE_READS_MAX,
  type ChangeId,
  newChangeBatch,
  type ValueCopy,
  type ValueHold,
} from "../../../storage/backend/backend.ts";
import type { Backend, ChangeCursor } from "../../../storage/backend/backend.ts";
import type { KeyIndex } from "../index/key-index.ts";
import { Prefetch } from "../index/prefetch.ts";
import { readKeyOf } from "../key-value.ts";
import { FIRST_REVISION } from "../types.ts";
import type { KeyRange, KeyState, RevisionError } from "../types.ts";
import { Compaction, readCompactionMarks } from "./compaction.ts";
import type { CompactedHash } from "./compaction-hash.ts";
import { RootHashJob } from "./hash-job.ts";
import { KeyLookup } from "./key-lookup.ts";
import { type KeySize, visitKeySizes } from "./key-sizes.ts";
import type { StoreData } from "./store-data.ts";
import { KeyWriter } from "./key-writer.ts";
import { PageCounts } from "./page-counts.ts";
import { IndexCursor } from "./range-cursor.ts";
import { IndexMeasure } from "./range-measure.ts";
import { rebuildIndex } from "./restore.ts";
import type { HashTask, KvStore, KvStoreOptions, PutAgain } from "./store.ts";
import type { ChangeObserver, RangeCursor, RangeMeasure, ReadView } from "./store.ts";
import { Views } from "./views.ts";
import type { HashGaps } from "./hash-gaps.ts";

/**
 * Opens the key space in `options.backend`: rebuilds the index from its `key` bucket in one pass,
 * unless an index is given, and continues with an unfinished compaction (call `compactStep`).
 * @throws DamagedStoreError when the stored changes contradict each other.
 */
export function openStore(options: KvStoreOptions): KvStore {
  return new IndexedStore(options);
}

/** The range of all keys that a request can name. */
export function allKeys(): KeyRange {
  return { key: newSpan(Uint8Array.of(0)), end: newSpan(Uint8Array.of(0)) };
}

class IndexedStore implements KvStore, StoreData {
  readonly backend: Backend;
  readonly reads: DiskReads;
  readonly index: KeyIndex;
  readonly batch = newChangeBatch(CHANGE_READS_MAX);
  readonly pageCounts = new PageCounts();
  readonly counts = { puts: 0, putBytes: 0, deletes: 0, ranges: 0, txns: 0 };
  readonly #writer: KeyWriter;
  readonly #views = new Views();
  readonly #compaction: Compaction;
  readonly #onPublish: ((revision: number, changes: number) => void) | null;
  readonly #key = newSpan();
  #currentRevision = FIRST_REVISION;
  #keyCount: number;
  #isWriting = false;

  constructor(options: KvStoreOptions) {
    const { backend, onLeaseChange } = options;
    this.backend = backend;
    this.reads = backend.reads;
    const marks = readCompactionMarks(backend);
    const { scheduled } = marks;
    const restored = options.restored ?? rebuildIndex(backend, options.hashSeed, scheduled);
    this.index = restored.index;
    this.#writer = new KeyWriter(backend, this.index, onLeaseChange ?? null);
    this.#compaction = new Compaction(backend, this.index, this.#views, marks);
    this.#onPublish = options.onPublish ?? null;
    this.#currentRevision = Math.max(FIRST_REVISION, restored.lastMain, scheduled);
    this.#keyCount = this.index.liveCount;
  }

  get currentRevision(): number {
    return this.#currentRevision;
  }

  get compactRevision(): number {
    return this.#compaction.scheduled;
  }

  get readRevision(): number {
    return this.#isWriting ? this.#currentRevision + 1 : this.#currentRevision;
  }

  get removedBelow(): number {
    return this.#compaction.removedBelow;
  }

  get pendingChanges(): number {
    return this.#isWriting ? this.#writer.changes : 0;
  }

  get finishedCompactRevision(): number {
    return this.#compaction.finished;
  }

  get openViews(): number {
    return this.#views.size;
  }

  get removedChanges(): number {
    return this.#compaction.removedChanges;
  }

  get isRemovingChanges(): boolean {
    return this.#compaction.isRemovingChanges;
  }

  get keyCount(): number {
    return this.#keyCount;
  }

  get indexBytes(): number {
    return this.index.capacityBytes;
  }

  get indexBytesInUse(): number {
    return this.index.inUseBytes;
  }

  checkRevision(revision: number): RevisionError | null {
    if (revision > this.#currentRevision) return "future";
    return revision < this.compactRevision ? "compacted" : null;
  }

  find(key: ByteSpan, atRevision: number, out: KeyState): boolean {
    const record = this.index.find(key);
    return record !== 0 && this.index.stateAt(record, atRevision, out);
  }

  readKeyValue(state: KeyState, out: ByteSpan): boolean {
    return this.backend.getChange(state.modRevision, state.sub, out);
  }

  hold(value: ByteSpan): ValueHold | null {
    return this.backend.hold?.(value) ?? null;
  }

  newCopy(): ValueCopy | null {
    return this.backend.newCopy?.() ?? null;
  }

  readChange(revision: number, sub: number, out: ByteSpan): "put" | "tombstone" | null {
    if (!this.backend.getChange(revision, sub, out)) return null;
    readKeyOf(out, this.#key);
    // In a put, the revisions always follow the key.
    return this.#key.end === out.end ? "tombstone" : "put";
  }

  keyOf(keyId: number, out: ByteSpan): void {
    this.index.keyOf(keyId, out);
  }

  get hasDamage(): boolean {
    return (this.backend.damage ?? null) !== null;
  }

  isInDamagedLeaf({ modRevision, sub }: Pick<KeyState, "modRevision" | "sub">): boolean {
    return this.backend.isInDamagedLeaf?.(modRevision, sub) === true;
  }

  probeKeyValue(state: Pick<KeyState, "modRevision" | "sub">): void {
    if (this.isInDamagedLeaf(state))
      this.backend.getChange(state.modRevision, state.sub, newSpan());
  }

  newChangeCursor(): ChangeCursor {
    return this.backend.changes();
  }

  newCursor(): RangeCursor {
    return new IndexCursor(this);
  }

  newLookup(): KeyLookup {
    return new KeyLookup(this);
  }

  newPrefetch(): Prefetch {
    return new Prefetch(this.index);
  }

  newMeasure(): RangeMeasure {
    return new IndexMeasure(this);
  }

  visitKeySizes(revision: number, visit: (size: KeySize) => void): Sliced<void> {
    return visitKeySizes(this.index, revision, visit);
  }

  observeChanges(observer: ChangeObserver): void {
    this.#writer.observer = observer;
  }

  openView(revision: number, nowMs: number): ReadView | RevisionError {
    return this.checkRevision(revision) ?? this.#views.add(revision, nowMs, () => undefined);
  }

  cancelBlockingViews(): number {
    return this.#views.cancelBlockers();
  }

  expireViews(nowMs: number): number {
    // A reader that waits for the disk is not idle.
    if (this.reads.ageMs >= DISK_STALLED_MS) this.#views.touchAll(nowMs);
    return this.#views.expire(nowMs);
  }

  advanceTo(revision: number): void {
    this.#assertWriting(false);
    assert(revision >= this.#currentRevision, "mvcc: the revision must not decrease");
    this.#currentRevision = revision;
  }

  skipToSub(sub: number): void {
    this.#assertWriting(true);
    this.#writer.skipTo(sub);
  }

  importChange(id: ChangeId, stored: Uint8Array): void {
    this.advanceTo(id.main);
    this.pageCounts.clear();
    this.#writer.copy(id, stored);
    this.#compaction.imported(id.main, id.sub, stored.length);
    this.#keyCount = this.index.liveCount;
  }

  begin(): number {
    this.#assertWriting(false);
    assert(this.#currentRevision < Number.MAX_SAFE_INTEGER, "mvcc: no revision left");
    this.#isWriting = true;
    this.#writer.begin(this.#currentRevision + 1);
    return this.#currentRevision + 1;
  }

  put(key: ByteSpan, value: ByteSpan, lease: bigint): void {
    this.#assertWriting(true);
    this.#writer.put(key, value, lease);
  }

  putAgain(key: ByteSpan, again: PutAgain): boolean {
    this.#assertWriting(true);
    return this.#writer.putAgain(key, again);
  }

  delete(key: ByteSpan): boolean {
    this.#assertWriting(true);
    return this.#writer.delete(key);
  }

  deleteRange(range: KeyRange, keysMax: number): number {
    this.#assertWriting(true);
    return this.#writer.deleteRange(range, keysMax);
  }

  end(): number {
    this.#assertWriting(true);
    this.#isWriting = false;
    const { changes } = this.#writer;
    if (changes === 0) return this.#currentRevision;
    this.#currentRevision += 1;
    this.#keyCount = this.index.liveCount;
    if (this.#onPublish !== null) this.#onPublish(this.#currentRevision, changes);
    return this.#currentRevision;
  }

  compact(revision: number): RevisionError | null {
    this.#assertWriting(false);
    if (revision <= this.compactRevision) return "compacted";
    if (revision > this.#currentRevision) return "future";
    this.#compaction.schedule(revision);
    return null;
  }

  bumpRevision(amount: number): void {
    this.#assertWriting(false);
    this.#currentRevision += amount;
    this.#compaction.schedule(this.#currentRevision);
    this.#onPublish?.(this.#currentRevision, 0);
  }

  compactStep(keysMax: number): "idle" | "working" | "waiting" {
    return this.#compaction.step(keysMax);
  }

  compactedHash(revision: number): CompactedHash | null {
    return this.#compaction.hashes.at(revision);
  }

  compactedHashes(): readonly CompactedHash[] {
    return this.#compaction.hashes.all;
  }

  newHash(revision: number, nowMs: number, gaps?: HashGaps): HashTask {
    const error = this.checkRevision(revision);
    assert(error === null, "mvcc: hash of an unreadable revision");
    const root = this.backend.openRoot();
    const { compactRevision, index } = this;
    const view = this.#views.add(compactRevision, nowMs, () => root.close());
    const live = this.newCursor();
    live.open(allKeys(), revision);
    return new RootHashJob({
      index,
      root,
      view,
      hashRevision: revision,
      live,
      compactRevision,
      gaps,
    });
  }

  /** Every change of the store begins here. A read that gave up would leave it half done. */
  #assertWriting(isExpected: boolean): void {
    const problem = isExpected ? "mvcc: no write is open" : "mvcc: a write is open";
    assert(this.#isWriting === isExpected, problem);
    assert(!this.reads.isAttempting, "mvcc: a write inside an attempt to read");
  }

  maintain(maxBytes: number): boolean {
    return this.index.reclaim(maxBytes);
  }
}
