// A Backend inside one bucket of another, so that many stores share a file, a cache and a commit.

import { assert } from "../../base/assert.ts";
import { type ByteSpan, copyOf, joinBytes, newSpan } from "../../base/span.ts";
import { EMPTY_BYTES } from "../../proto/wire.ts";
import {
  type Backend,
  type BackendReader,
  type BackendRoot,
  type BucketCursor,
  type ChangeBatch,
  type ChangeCursor,
  type ChangeId,
  PLAIN_BUCKETS,
  type PlainBucket,
} from "../../storage/backend/backend.ts";
import { getEach } from "../../storage/bolt/tree/bucket-trees.ts";

/** The bucket of the shared file that holds all spaces. */
export const SPACES_BUCKET = "cluster";
/** A key is the space's number, one byte for the inner bucket, and the inner key. */
const SPACE_BYTES = 4;
const PREFIX_BYTES = SPACE_BYTES + 1;
/** The byte of the `key` bucket. Keys are main and sub. Values begin with a tombstone flag. */
const CHANGES = 0xff;
const CHANGE_KEY_BYTES = PREFIX_BYTES + 12;
const TWO_32 = 2 ** 32;

/** Four bytes, big-endian. All keys of a space begin with its number in this form. */
export function uint32Bytes(value: number): Uint8Array {
  const bytes = new Uint8Array(4);
  writeUint32(bytes, 0, value);
  return bytes;
}

/** Reads what `uint32Bytes` has written. */
export function leadingUint32({ bytes, start }: ByteSpan): number {
  return readUint32(bytes, start);
}

/** Walks the keys of the shared bucket that have a prefix, and gives copies without that prefix. */
export class PrefixCursor implements BucketCursor {
  readonly key = newSpan();
  readonly value = newSpan();
  readonly #shared: BucketCursor;
  readonly #prefix: Uint8Array;
  /** The last key, or the target of `seek`; with the prefix. */
  #position: Uint8Array;
  #isAtKey = false;

  constructor(shared: BackendReader, prefix: Uint8Array) {
    this.#shared = shared.cursor(SPACES_BUCKET);
    this.#prefix = prefix;
    this.#position = prefix;
    this.#shared.seek(prefix);
  }

  seek(key: Uint8Array): void {
    this.#position = joinBytes([this.#prefix, key]);
    this.#isAtKey = false;
    this.#shared.seek(this.#position);
  }

  next(): boolean {
    const shared = this.#shared;
    const { key } = shared;
    if (!shared.next()) return false;
    if (!this.#prefix.every((byte, at) => key.bytes[key.start + at] === byte)) {
      // Go back, so that a later call finds keys that were added meanwhile.
      shared.seek(this.#isAtKey ? joinBytes([this.#position, Uint8Array.of(0)]) : this.#position);
      return false;
    }
    copyInto(this.key, key, 0);
    copyInto(this.value, shared.value, 0);
    this.#position = this.key.bytes;
    this.#isAtKey = true;
    this.key.start = this.#prefix.length;
    return true;
  }
}

/** Reads a space. Values are copies, so they outlast writes to other spaces. */
class SpaceReader implements BackendReader {
  readonly #shared: BackendReader;
  readonly #space: number;

  constructor(shared: BackendReader, space: number) {
    this.#shared = shared;
    this.#space = space;
  }

  get(bucket: PlainBucket, key: Uint8Array, out: ByteSpan): boolean {
    return this.#get(this.plainKey(bucket, key), 0, out);
  }

  cursor(bucket: PlainBucket): BucketCursor {
    return new PrefixCursor(this.#shared, this.plainKey(bucket, EMPTY_BYTES));
  }

  getChange(main: number, sub: number, out: ByteSpan): boolean {
    this.settle();
    return this.#get(this.changeKey(main, sub), 1, out);
  }

  getChanges(batch: ChangeBatch): number {
    return getEach(this, batch, newSpan());
  }

  changes(): ChangeCursor {
    const inner = new PrefixCursor(this.#shared, this.changeKey(0, 0).subarray(0, PREFIX_BYTES));
    const cursor = {
      main: -1,
      sub: 0,
      isTombstone: false,
      value: inner.value,
      seek: (main: number, sub: number) =>
        inner.seek(this.changeKey(main, sub).slice(PREFIX_BYTES)),
      next: (): boolean => {
        this.settle();
        if (!inner.next()) return false;
        const { bytes, start } = inner.key;
        cursor.main = readUint32(bytes, start) * TWO_32 + readUint32(bytes, start + 4);
        cursor.sub = readUint32(bytes, start + 8);
        cursor.isTombstone = inner.value.bytes[inner.value.start++] === 1;
        return true;
      },
    };
    return cursor;
  }

  /** Passes the last appended change on to the shared backend. */
  settle(): void {}

  protected plainKey(bucket: PlainBucket, key: Uint8Array): Uint8Array {
    return joinBytes([uint32Bytes(this.#space), Uint8Array.of(PLAIN_BUCKETS.indexOf(bucket)), key]);
  }

  protected changeKey(main: number, sub: number): Uint8Array {
    const key = new Uint8Array(CHANGE_KEY_BYTES);
    writeUint32(key, 0, this.#space);
    key[SPACE_BYTES] = CHANGES;
    writeUint32(key, PREFIX_BYTES, Math.floor(main / TWO_32));
    writeUint32(key, PREFIX_BYTES + 4, main % TWO_32);
    writeUint32(key, PREFIX_BYTES + 8, sub);
    return key;
  }

  #get(key: Uint8Array, skipped: number, out: ByteSpan): boolean {
    if (!this.#shared.get(SPACES_BUCKET, key, out)) return false;
    copyInto(out, out, skipped);
    return true;
  }
}

/** One space. Commits, sizes and maintenance are those of the whole shared backend. */
export class SpaceBackend extends SpaceReader implements Backend {
  readonly space: number;
  readonly #shared: Backend;
  /** The last appended change, whose value the caller fills in after `appendChange`. */
  #appended: readonly [key: Uint8Array, value: Uint8Array] | null = null;
  #last = { main: -1, sub: 0 };

  /** Call `settle` before anything else uses `shared`. */
  constructor(shared: Backend, space: number) {
    super(shared, space);
    this.space = space;
    this.#shared = shared;
  }

  get durableBatch(): number {
    return this.#shared.durableBatch;
  }

  get pendingOps(): number {
    return this.#settled().pendingOps;
  }

  get pendingBytes(): number {
    return this.#settled().pendingBytes;
  }

  get sizeBytes(): number {
    return this.#settled().sizeBytes;
  }

  get sizeInUseBytes(): number {
    return this.#settled().sizeInUseBytes;
  }

  put(bucket: PlainBucket, key: Uint8Array, value: Uint8Array): void {
    this.#settled().put(SPACES_BUCKET, this.plainKey(bucket, key), value);
  }

  delete(bucket: PlainBucket, key: Uint8Array): boolean {
    return this.#settled().delete(SPACES_BUCKET, this.plainKey(bucket, key));
  }

  appendChange({ main, sub, isTombstone }: ChangeId, valueBytes: number, out: ByteSpan): void {
    const last = this.#last;
    assert(
      main > last.main || (main === last.main && sub > last.sub),
      "backend: revisions must rise",
    );
    this.#last = { main, sub };
    this.settle();
    const value = new Uint8Array(1 + valueBytes);
    value[0] = isTombstone ? 1 : 0;
    this.#appended = [this.changeKey(main, sub), value];
    out.bytes = value;
    out.start = 1;
    out.end = value.length;
  }

  deleteChange(main: number, sub: number): boolean {
    return this.#settled().delete(SPACES_BUCKET, this.changeKey(main, sub));
  }

  commit(): number {
    return this.#settled().commit();
  }

  openRoot(): BackendRoot {
    const root = this.#settled().openRoot();
    return Object.assign(new SpaceReader(root, this.space), { close: () => root.close() });
  }

  maintain(maxBytes: number): boolean {
    return this.#settled().maintain(maxBytes);
  }

  override settle(): void {
    if (this.#appended === null) return;
    this.#shared.put(SPACES_BUCKET, ...this.#appended);
    this.#appended = null;
  }

  #settled(): Backend {
    this.settle();
    return this.#shared;
  }
}

function copyInto(out: ByteSpan, { bytes, start, end }: ByteSpan, skipped: number): void {
  out.bytes = copyOf(bytes, start + skipped, end);
  out.start = 0;
  out.end = out.bytes.length;
}

function writeUint32(bytes: Uint8Array, at: number, value: number): void {
  for (let i = 0; i < 4; i++) bytes[at + i] = value >>> (24 - 8 * i);
}

function readUint32(bytes: Uint8Array, at: number): number {
  return bytes[at]! * 2 ** 24 + ((bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!);
}
