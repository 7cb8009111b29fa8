// The primitives of the log, snapshot and wire formats: varints, node ids, bytes and entries.

import type { ByteWriter } from "../../base/byte-writer.ts";
import { type Entry, EntryType, NO_DATA } from "../../raft/types.ts";

/** Eight bytes of a varint hold every safe integer. */
const VARINT_SCALE_MAX = 2 ** 49;

/** Bytes from a peer or from the disk are not in the expected format. */
export class FormatError extends Error {
  override readonly name = "FormatError";
}

/** Reads what the functions below wrote. Every method throws FormatError for malformed input. */
export class Reader {
  readonly #bytes: Uint8Array;
  #at: number;

  constructor(bytes: Uint8Array, start = 0) {
    this.#bytes = bytes;
    this.#at = start;
  }

  get isDone(): boolean {
    return this.#at >= this.#bytes.length;
  }

  number(): number {
    let value = 0;
    for (let scale = 1; scale <= VARINT_SCALE_MAX && !this.isDone; scale *= 128) {
      const byte = this.#bytes[this.#at++]!;
      value += (byte & 0x7f) * scale;
      if (byte < 0x80 && value < Number.MAX_SAFE_INTEGER) return value;
    }
    throw new FormatError("malformed number");
  }

  flag(): boolean {
    return this.number() !== 0;
  }

  replicaId(): bigint {
    return BigInt(this.number());
  }

  nodeId(): bigint {
    return (BigInt(this.number()) << 32n) | BigInt(this.number());
  }

  /** A copy, so that a kept entry does not keep a whole frame in memory. */
  bytes(): Uint8Array {
    const length = this.number();
    if (length > this.#bytes.length - this.#at) throw new FormatError("truncated bytes");
    if (length === 0) return NO_DATA;
    this.#at += length;
    // Not `slice`, which does not copy a Buffer.
    return new Uint8Array(this.#bytes.subarray(this.#at - length, this.#at));
  }

  /** `item` must consume input, which bounds the list by the size of the input. */
  list<T>(item: (at: number) => T): T[] {
    const items: T[] = [];
    const count = this.number();
    while (items.length < count) items.push(item(items.length));
    return items;
  }

  /** Entries with consecutive indexes from `first`. */
  entries(first: number): Entry[] {
    return this.list((at) => {
      const type = this.number();
      if (type !== EntryType.normal && type !== EntryType.confChangeV2) {
        throw new FormatError("unknown entry type");
      }
      return { type, term: this.number(), index: first + at, data: this.bytes() };
    });
  }
}

/** Writes a 64-bit id. */
export function writeNodeId(out: ByteWriter, id: bigint): void {
  out.varint(Number(id >> 32n));
  out.varint(Number(id & 0xffff_ffffn));
}

/** Writes bytes with their length. */
export function writeBytes(out: ByteWriter, bytes: Uint8Array): void {
  out.varint(bytes.length);
  out.all(bytes);
}

/** Writes entries without their indexes. */
export function writeEntries(out: ByteWriter, entries: readonly Entry[]): void {
  out.varint(entries.length);
  for (const { type, term, data } of entries) {
    out.varint(type);
    out.varint(term);
    writeBytes(out, data);
  }
}

/** A copy of what `out` holds. */
export function written(out: ByteWriter): Uint8Array {
  return out.bytes.slice(0, out.length);
}
