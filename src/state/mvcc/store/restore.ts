import { assert } from "../../../base/assert.ts";
import type { ByteSpan } from "../../../base/span.ts";
import { newSpan } from "../../../base/span.ts";
import { inOneGo, type Sliced } from "../../../base/sliced.ts";
import type {
  Backend,
  BackendReader,
  ChangeId,
  ChangeSink,
} from "../../../storage/backend/backend.ts";
import { type BulkLoad, type IndexChange, KeyIndex, type KeyLookup } from "../index/key-index.ts";
import { FLAG_LEASE, FLAG_TOMBSTONE } from "../index/records.ts";
import { newStoredFields, readKeyValue, readStored } from "../key-value.ts";
import type { KeyValueFields, StoredFields } from "../key-value.ts";
import { FIRST_REVISION, NO_LEASE } from "../types.ts";
import type { LeaseChange } from "../types.ts";

/** The stored key space contradicts itself: the backend is damaged. */
export class DamagedStoreError extends Error {
  override readonly name = "DamagedStoreError";
}

/** A new reusable set of fields. */
export function newKeyValueFields(): KeyValueFields {
  const key = newSpan();
  return { key, value: newSpan(), create: 0, mod: 0, version: 0, lease: NO_LEASE };
}

/** An index built from all stored changes. */
export interface RestoredIndex<Index = KeyIndex> {
  readonly index: Index;
  /** The last main, 0 when nothing is stored. */
  readonly lastMain: number;
}

/** An anomaly that means corruption, unless the store was compacted at or after `main`. */
interface Anomaly {
  readonly main: number;
  readonly problem: string;
}

/** Checks that the stored changes, taken in revision order, form a possible history. */
export class HistoryChecker {
  #lastMain = 0;
  #lastSub = 0;
  #damage: string | null = null;
  #anomaly: Anomaly | null = null;

  /** Decodes the next change into `out`. Returns false from the first damaged change on. */
  read(id: ChangeId, bytes: Uint8Array, start: number, end: number, out: StoredFields): boolean {
    if (this.#damage !== null) return false;
    const { main, sub, isTombstone } = id;
    // Only a compaction leaves gaps between revisions.
    if (main > Math.max(this.#lastMain, FIRST_REVISION) + 1) {
      this.#anomaly = {
        main: main - 1,
        problem: `${main}.${sub} is without the revision before it`,
      };
    }
    if (sub !== (main === this.#lastMain ? this.#lastSub + 1 : 0)) {
      this.#anomaly = { main, problem: `${main}.${sub} is without the one before it` };
    }
    this.#lastMain = main;
    this.#lastSub = sub;
    // A snapshot restore bumps the revision with an empty change and marks it compacted. As in etcd
    // it belongs to the empty key, so compactions keep it and HashKV includes it.
    const isBump = start === end;
    if (isBump) this.#anomaly = { main, problem: `${main}.${sub} is of revision 0` };
    if (!readStored(bytes, start, end, out)) {
      this.#damage = `${main}.${sub} is not a KeyValue`;
    } else if (!isTombstone && !isBump && out.mod !== main) {
      this.#damage = `${main}.${sub} is of revision ${out.mod}`;
    }
    return this.#damage === null;
  }

  /**
   * Returns the last revision, or 0. `compacted`: the revision of the last compaction, or −1.
   * @throws DamagedStoreError when the changes contradict each other.
   */
  finish(compacted: number): number {
    const isUnexplained = this.#anomaly !== null && this.#anomaly.main > compacted;
    const problem = this.#damage ?? (isUnexplained ? this.#anomaly!.problem : null);
    if (problem !== null) throw new DamagedStoreError(`stored change ${problem}`);
    return this.#lastMain;
  }
}

/** Changes prefetched together: about one page of small changes. */
const BATCH_CHANGES = 64;

/**
 * Builds the index from the stored changes, which it takes in revision order, in one pass. A
 * tombstone of a key that is not there is kept, so that watchers from its revision see it
 * (etcd ≥ 3.5.18).
 */
export class IndexBuilder implements ChangeSink {
  readonly #index: KeyIndex;
  readonly #load: BulkLoad;
  readonly #key = newSpan();
  /** Changes added since the last `flush`, and the hashes of their keys. */
  readonly #changes: (IndexChange & StoredFields)[] = [];
  readonly #hashes = new Uint32Array(BATCH_CHANGES);
  #count = 0;
  readonly #checker = new HistoryChecker();
  /** Accumulates the prefetch reads, so that the compiler cannot remove them. */
  touched = 0;

  constructor(hashSeed: number) {
    this.#index = new KeyIndex(hashSeed);
    this.#load = this.#index.startLoading();
    for (let i = 0; i < BATCH_CHANGES; i++) {
      this.#changes.push({ main: 0, sub: 0, flags: 0, sizeBytes: 0, ...newStoredFields() });
    }
  }

  add(id: ChangeId, bytes: Uint8Array, start: number, end: number): void {
    const change = this.#changes[this.#count]!;
    if (!this.#checker.read(id, bytes, start, end, change)) return;
    change.main = id.main;
    change.sub = id.sub;
    change.flags = (id.isTombstone ? FLAG_TOMBSTONE : 0) | (change.hasLease ? FLAG_LEASE : 0);
    change.sizeBytes = end - start;
    this.#add(change, bytes);
  }

  /** Adds everything that `backend` holds. */
  *addAll(backend: BackendReader): Sliced<void> {
    const changes = backend.changes();
    for (let count = 1; changes.next(); count++) {
      const { bytes, start, end } = changes.value;
      this.add(changes, bytes, start, end);
      this.flush();
      if (count % BATCH_CHANGES === 0) yield;
    }
  }

  #add(change: StoredFields, bytes: Uint8Array): void {
    this.#setKey(change, bytes);
    this.#hashes[this.#count] = this.#index.hashOf(this.#key);
    this.#count += 1;
    if (this.#count === BATCH_CHANGES) this.flush();
  }

  flush(): void {
    const hashes = this.#hashes;
    const load = this.#load;
    const { bytes } = this.#key;
    let touched = 0;
    for (let i = 0; i < this.#count; i++) touched ^= load.touch(hashes[i]!);
    this.touched ^= touched;
    for (let i = 0; i < this.#count; i++) {
      const change = this.#changes[i]!;
      this.#setKey(change, bytes);
      load.add(this.#key, hashes[i]!, change, change);
    }
    this.#count = 0;
  }

  #setKey({ keyStart, keyEnd }: StoredFields, bytes: Uint8Array): void {
    const key = this.#key;
    key.bytes = bytes;
    key.start = keyStart;
    key.end = keyEnd;
  }

  /**
   * Ends the pass. `compacted`: the revision of the last compaction, −1 when there was none.
   * @throws DamagedStoreError when the changes contradict each other.
   */
  *finish(compacted: number): Sliced<RestoredIndex> {
    const lastMain = this.#checker.finish(compacted);
    assert(this.#count === 0, "restore: changes were not flushed");
    yield* this.#load.finish();
    return { index: this.#index, lastMain };
  }

  /** Like `finish`, but much faster, for a caller that only looks up single keys. */
  finishUnordered(compacted: number): RestoredIndex<KeyLookup> {
    const lastMain = this.#checker.finish(compacted);
    assert(this.#count === 0, "restore: changes were not flushed");
    return { index: this.#load.finishUnordered(), lastMain };
  }
}

/** Builds the index without yielding. See `IndexBuilder.finish` for `compacted` and errors. */
export function rebuildIndex(
  backend: BackendReader,
  hashSeed: number,
  compacted: number,
): RestoredIndex {
  const builder = new IndexBuilder(hashSeed);
  inOneGo(builder.addAll(backend));
  return inOneGo(builder.finish(compacted));
}

/** Records in one step; each one with a lease costs a read. */
const REPORT_STEP_RECORDS = 4096;

/** Calls `onLeaseChange` for every existing key with a lease, in steps. */
export function* reportLeases(
  backend: Backend,
  index: KeyIndex,
  onLeaseChange: (change: LeaseChange) => void,
): Sliced<void> {
  const stored = newSpan();
  const key: ByteSpan = newSpan();
  const fields = newKeyValueFields();
  const { records } = index;
  for (let record = 1; record < records.top; record++) {
    if (record % REPORT_STEP_RECORDS === 0) yield;
    if (records.keyLocation(record) === 0 || (records.flags(record) & FLAG_LEASE) === 0) continue;
    if (!backend.getChange(records.mod(record), records.sub(record), stored)) continue;
    readKeyValue(stored, fields);
    index.keyOf(record, key);
    onLeaseChange({ key, keyId: record, lease: fields.lease });
  }
}
