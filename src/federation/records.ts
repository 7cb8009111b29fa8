/**
 * The federation's records in the `cluster` bucket. They count only while the feature is enabled,
 * so a restored snapshot, which has no features, is in no federation.
 */
import { assert } from "../base/assert.ts";
import { Queue } from "../base/queue.ts";
import { copyOfSpan } from "../base/span.ts";
import { FEDERATION_RECORD } from "../proto/features.ts";
import { decodeStored, encodeStoredToBytes, type Stored } from "../proto/gen/federationpb.ts";
import type { Backend, BackendReader } from "../storage/backend/backend.ts";
import { deleteEntry, readEntry, writeEntry } from "../storage/schema/entry.ts";
import type { Place } from "../storage/schema/error.ts";

/** The prefix of all of the federation's keys in that bucket. */
export const KEY_PREFIX = "skein/federation/";
const QUEUE_PREFIX = `${KEY_PREFIX}queue/`;
/**
 * Marks a cluster that has left its federation, and so outlasts the other records. The value is the
 * cluster's id, because seeds and backups carry the mark to other clusters.
 */
const LEFT: Place = { bucket: "cluster", key: "skein/left-federation" };
const LEFT_LINEAGE_PREFIX = "skein/left-lineage/";
const FORMER_LINEAGE_PREFIX = "skein/former-lineage/";
/** Hexadecimal digits of a number in a key. */
const KEY_DIGITS = 14;
/** Memory of a queued request besides its data. */
const QUEUED_BYTES = 128;

/** Reads the federation's record. Null if the cluster is in no federation. @throws ProtoError */
export function readStored(reader: BackendReader): Stored | null {
  const value = readEntry(reader, FEDERATION_RECORD);
  return value === null ? null : decodeStored(value, 0, value.length);
}

/** Puts the record into the open batch. */
export function writeStored(backend: Backend, stored: Stored): void {
  writeEntry(backend, FEDERATION_RECORD, encodeStoredToBytes(stored));
}

/** Records that this cluster was in a federation, and has disabled the feature. */
export function writeLeft(backend: Backend, clusterId: bigint): void {
  writeEntry(backend, LEFT, new TextEncoder().encode(clusterId.toString(16)));
}

/** True after `writeLeft` for this cluster. */
export function readLeft(reader: BackendReader, clusterId: bigint): boolean {
  const value = readEntry(reader, LEFT);
  return value !== null && new TextDecoder().decode(value) === clusterId.toString(16);
}

/**
 * Records that the operator has given up a federation, whose clusters then cannot fence this one.
 */
export function leaveLineage(backend: Backend, lineage: number): void {
  writeEntry(backend, numbered(LEFT_LINEAGE_PREFIX, lineage), Uint8Array.of(1));
}

/** True after `leaveLineage`. */
export function hasLeftLineage(reader: BackendReader, lineage: number): boolean {
  return readEntry(reader, numbered(LEFT_LINEAGE_PREFIX, lineage)) !== null;
}

/** The lineages from whose snapshots this cluster's data was restored. Seeds carry them along. */
export function formerLineages(reader: BackendReader): number[] {
  return Array.from(recordsBelow(reader, FORMER_LINEAGE_PREFIX), ({ key }) =>
    Number.parseInt(key.slice(FORMER_LINEAGE_PREFIX.length), 16),
  );
}

/** Where a chunk of a seed is stored. */
export function chunkPlace(index: number): Place {
  return numbered(`${KEY_PREFIX}seed/`, index);
}

/** Deletes all records of a federation. One that a restore has left becomes a former lineage. */
export function eraseRecords(backend: Backend): void {
  const lineage = readStored(backend)?.shared?.lineage;
  if (lineage !== undefined && !hasLeftLineage(backend, lineage))
    writeEntry(backend, numbered(FORMER_LINEAGE_PREFIX, lineage), Uint8Array.of(1));
  for (const { key } of recordsBelow(backend, KEY_PREFIX)) {
    deleteEntry(backend, { bucket: "cluster", key });
  }
}

/** The number of requests that `RequestQueue.save` has written. */
export function queueSizeIn(reader: BackendReader): number {
  return Array.from(recordsBelow(reader, QUEUE_PREFIX), ({ key }) => key).length;
}

function* recordsBelow(
  reader: BackendReader,
  prefix: string,
): Generator<{ key: string; value: Uint8Array }> {
  const cursor = reader.cursor("cluster");
  cursor.seek(new TextEncoder().encode(prefix));
  while (cursor.next()) {
    const key = new TextDecoder().decode(copyOfSpan(cursor.key));
    if (!key.startsWith(prefix)) return;
    yield { key, value: copyOfSpan(cursor.value) };
  }
}

function numbered(prefix: string, number: number): Place {
  return { bucket: "cluster", key: prefix + number.toString(16).padStart(KEY_DIGITS, "0") };
}

/** A committed request that has not been applied. */
export interface Queued {
  readonly sequence: number;
  readonly data: Uint8Array;
}

/**
 * Requests that wait for the synchronous standby. Most are applied before the next commit of the
 * database, so only `save` writes them.
 */
export class RequestQueue {
  /** Memory of the queued requests. */
  bytes = 0;
  readonly #backend: Backend;
  #items: Queued[] = [];
  #head = 0;
  /** The sequence numbers that are in the database, ascending. */
  readonly #saved = new Queue<number>();
  #savedUpTo = 0;

  constructor(backend: Backend) {
    this.#backend = backend;
  }

  /** Reads what `save` wrote. */
  load(): void {
    for (const { key, value } of recordsBelow(this.#backend, QUEUE_PREFIX)) {
      this.#savedUpTo = Number.parseInt(key.slice(QUEUE_PREFIX.length), 16);
      this.#saved.push(this.#savedUpTo);
      this.push({ sequence: this.#savedUpTo, data: value });
    }
  }

  get size(): number {
    return this.#items.length - this.#head;
  }

  get first(): Queued | undefined {
    return this.#items[this.#head];
  }

  /** The queued requests, oldest first. */
  all(): Queued[] {
    return this.#items.slice(this.#head);
  }

  push(item: Queued): void {
    const isNext = item.sequence > (this.#items.at(-1)?.sequence ?? 0);
    assert(isNext, "federation: a request is queued out of order");
    this.#items.push(item);
    this.bytes += item.data.length + QUEUED_BYTES;
  }

  shift(): void {
    this.bytes -= this.#items[this.#head++]!.data.length + QUEUED_BYTES;
    if (2 * this.#head < this.#items.length) return;
    this.#items = this.all();
    this.#head = 0;
  }

  /** Makes the open batch hold exactly the queued requests. */
  save(): void {
    const firstSequence = this.first?.sequence ?? Number.POSITIVE_INFINITY;
    while ((this.#saved.peek() ?? firstSequence) < firstSequence) {
      deleteEntry(this.#backend, numbered(QUEUE_PREFIX, this.#saved.shift()!));
    }
    if (this.#saved.size === 0) this.#savedUpTo = 0;
    const from = this.#items.findLastIndex(({ sequence }) => sequence <= this.#savedUpTo) + 1;
    for (const { sequence, data } of this.#items.slice(Math.max(from, this.#head))) {
      writeEntry(this.#backend, numbered(QUEUE_PREFIX, sequence), data);
      this.#saved.push(sequence);
      this.#savedUpTo = sequence;
    }
  }
}
