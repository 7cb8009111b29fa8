import { copyOf } from "../../../base/span.ts";
import type { ByteSpan } from "../../../base/span.ts";
import { byteText } from "../../../base/text.ts";
import { ELEMENT_BYTES, ElementFlag } from "../pages/format.ts";
import type { TreeChange, TreeChanges } from "./tree-writer.ts";

/** `bytes` holds the key followed by the value, or only the key for a deletion. */
interface Entry {
  readonly bytes: Uint8Array;
  readonly keyBytes: number;
  readonly isDelete: boolean;
}

/** The open batch's changes to one plain bucket. There are few: leases, users, single values. */
export class PlainOverlay implements TreeChanges {
  /** Bytes that the pairs will take in pages. */
  liveBytes = 0;
  /** Keyed by the Latin-1 string of the key, which sorts like its bytes. */
  readonly #entries = new Map<string, Entry>();
  #order: string[] | null = null;
  readonly #flags: number;

  /** `areBuckets`: the values are headers of buckets. */
  constructor(areBuckets = false) {
    this.#flags = areBuckets ? ElementFlag.bucket : ElementFlag.pair;
  }

  /** Copies key and value. */
  put(key: Uint8Array, value: Uint8Array): void {
    const bytes = new Uint8Array(key.length + value.length);
    bytes.set(key);
    bytes.set(value, key.length);
    this.#set(key, { bytes, keyBytes: key.length, isDelete: false });
  }

  delete(key: Uint8Array): void {
    this.#set(key, { bytes: copyOf(key), keyBytes: key.length, isDelete: true });
  }

  /**
   * Looks for `key` in the batch and sets `out` to its value if it is "present". "absent": the
   * batch does not change the key.
   */
  get(key: Uint8Array, out: ByteSpan): "present" | "deleted" | "absent" {
    const entry = this.#entries.size === 0 ? undefined : this.#entries.get(byteText(key));
    if (entry === undefined) return "absent";
    if (entry.isDelete) return "deleted";
    out.bytes = entry.bytes;
    out.start = entry.keyBytes;
    out.end = entry.bytes.length;
    return "present";
  }

  /**
   * Position of the first key ≥ `key`, or above it if `isAbove`; -1 when there is none. Deletions
   * are included.
   */
  seek(key: Uint8Array, isAbove: boolean): number {
    const order = this.#sorted();
    const wanted = byteText(key);
    let low = 0;
    let high = order.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const there = order[middle]!;
      if (there < wanted || (isAbove && there === wanted)) low = middle + 1;
      else high = middle;
    }
    return low < order.length ? low : -1;
  }

  clear(): void {
    this.liveBytes = 0;
    this.#entries.clear();
    this.#order = null;
  }

  get count(): number {
    return this.#entries.size;
  }

  read(index: number, into: TreeChange): void {
    const entry = this.#entries.get(this.#sorted()[index]!)!;
    into.bytes = entry.bytes;
    into.keyStart = 0;
    into.keyEnd = entry.keyBytes;
    into.end = entry.bytes.length;
    into.flags = this.#flags;
    into.isDelete = entry.isDelete;
  }

  #set(key: Uint8Array, entry: Entry): void {
    const text = byteText(key);
    const before = this.#entries.get(text);
    if (before === undefined) this.#order = null;
    this.liveBytes += sizeOf(entry) - (before === undefined ? 0 : sizeOf(before));
    this.#entries.set(text, entry);
  }

  #sorted(): string[] {
    return (this.#order ??= [...this.#entries.keys()].sort());
  }
}

function sizeOf(entry: Entry): number {
  return entry.isDelete ? 0 : ELEMENT_BYTES + entry.bytes.length;
}
