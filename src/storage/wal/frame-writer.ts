import { assert } from "../../base/assert.ts";
import { copyBytes } from "../../base/byte-writer.ts";
import { crc32cUpdate } from "../../base/crc32c.ts";
import { varintSize, writeVarint } from "../../base/varint.ts";
import type { Disk } from "../../platform/disk.ts";
import type { Entry, HardState } from "../../raft/types.ts";
import { encodeState } from "./codec.ts";
import { RecordType, WORD_BYTES } from "./format.ts";

/** Size of the buffers that collect records. A larger record gets a multiple of it. */
const CHUNK_BYTES = 1024 * 1024;

/** The bytes of unused buffers that `shrinkPool` keeps: enough for any load of small records. */
const IDLE_BYTES_KEPT = 4 * CHUNK_BYTES;

/** Length word, record fields and padding around a payload, at most. */
const FRAME_OVERHEAD_BYTES = WORD_BYTES + 2 + 6 + 6 + 7;

/** Fields of an entry around its data, at most. */
const ENTRY_OVERHEAD_BYTES = 2 + 9 + 9 + 6;

/** Framed bytes, to be written at `offset` of the segment. */
export interface Run {
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
  readonly offset: number;
  /** The chunk is full: it can be used again once this run is written. */
  readonly last: boolean;
}

/**
 * Frames records and chains their CRCs directly in buffers shared with the disk thread.
 *
 * Invariant: `offset` is the segment offset of the next frame, and a multiple of 8.
 * Invariant: the bytes of a run returned by `takeRuns` do not change until `recycle`.
 * Invariant: there are no more buffers than were once in use together, which backpressure bounds.
 */
export class FrameWriter {
  readonly #disk: Disk;
  readonly #idle: Uint8Array[] = [];
  /** Empty until the first record. */
  #chunk: Uint8Array = new Uint8Array(0);
  /** Where the next byte goes, and the first byte that `takeRuns` has not returned yet. */
  #at = 0;
  #from = 0;
  #runs: Run[] = [];
  #crc: number;
  #offset: number;
  /** Term and vote of the last state record, and their encoding. */
  #voted: { term: number; vote: bigint; bytes: Uint8Array } = {
    term: 0,
    vote: 0n,
    bytes: new Uint8Array(0),
  };

  /** Continues a segment at `offset`; `crc` is the running checksum there. */
  constructor(disk: Disk, position: { readonly crc: number; readonly offset: number }) {
    this.#disk = disk;
    this.#crc = position.crc;
    this.#offset = position.offset;
  }

  get offset(): number {
    return this.#offset;
  }

  /** The running checksum after the last record. */
  get crc(): number {
    return this.#crc;
  }

  /** Appends an entry record; the data is copied. */
  entry(entry: Entry): void {
    const data = entry.data;
    const length = data.length;
    this.#reserve(length + ENTRY_OVERHEAD_BYTES + FRAME_OVERHEAD_BYTES);
    const head =
      (entry.type === 0 ? 0 : 2) +
      2 +
      varintSize(entry.term) +
      varintSize(entry.index) +
      (length === 0 ? 0 : 1 + varintSize(length));
    const bytes = this.#chunk;
    const body = this.#bodyAt(head + length);
    let at = body;
    if (entry.type !== 0) {
      bytes[at++] = 0x08;
      bytes[at++] = entry.type;
    }
    bytes[at++] = 0x10;
    at = writeVarint(entry.term, bytes, at);
    bytes[at++] = 0x18;
    at = writeVarint(entry.index, bytes, at);
    if (length !== 0) {
      bytes[at++] = 0x22;
      at = writeVarint(length, bytes, at);
      copyBytes(data, 0, length, bytes, at);
    }
    this.#finish(RecordType.entry, body, head + length);
  }

  /** Appends a state record. Nearly every batch has one, in which only the commit index is new. */
  state({ term, vote, commit }: HardState): void {
    if (term !== this.#voted.term || vote !== this.#voted.vote) {
      this.#voted = { term, vote, bytes: encodeState({ term, vote, commit: 0 }) };
    }
    const head = this.#voted.bytes;
    if (commit === 0) return this.record(RecordType.state, head);
    const length = head.length + 1 + varintSize(commit);
    this.#reserve(length + FRAME_OVERHEAD_BYTES);
    const body = this.#bodyAt(length);
    copyBytes(head, 0, head.length, this.#chunk, body);
    this.#chunk[body + head.length] = 0x18;
    writeVarint(commit, this.#chunk, body + head.length + 1);
    this.#finish(RecordType.state, body, length);
  }

  /** Appends a record of any type but Crc. */
  record(type: number, payload: Uint8Array): void {
    assert(type !== RecordType.crc && payload.length > 0, "a record with a payload");
    this.#reserve(payload.length + FRAME_OVERHEAD_BYTES);
    const body = this.#bodyAt(payload.length);
    this.#chunk.set(payload, body);
    this.#finish(type, body, payload.length);
  }

  /** Appends the CRC record that starts a segment and carries over the running checksum. */
  crcRecord(): void {
    this.#reserve(FRAME_OVERHEAD_BYTES);
    let at = this.#at + WORD_BYTES;
    this.#chunk[at++] = 0x08;
    this.#chunk[at++] = RecordType.crc;
    this.#chunk[at++] = 0x10;
    at = writeVarint(this.#crc, this.#chunk, at);
    this.#close(at);
  }

  /**
   * The frames since the last call, in file order; the caller writes them, then calls `recycle`.
   */
  takeRuns(): Run[] {
    this.#seal(false);
    const runs = this.#runs;
    this.#runs = [];
    return runs;
  }

  /** Call after a run is written, so that its chunk can be reused. */
  recycle(run: Run): void {
    if (run.last) this.#idle.push(run.bytes);
  }

  /** Leaves the buffers of a past burst to the garbage collector. */
  shrinkPool(): void {
    let idleBytes = 0;
    for (const chunk of this.#idle) idleBytes += chunk.length;
    while (idleBytes > IDLE_BYTES_KEPT) idleBytes -= this.#idle.shift()!.length;
  }

  /** Starts a new segment. All earlier frames must have been taken with `takeRuns`. */
  startSegment(): void {
    assert(this.#from === this.#at && this.#runs.length === 0, "frames of the old segment left");
    this.#offset = 0;
  }

  /** Where the payload begins if its record's checksum takes five bytes. */
  #bodyAt(length: number): number {
    return this.#at + WORD_BYTES + 2 + 6 + 1 + varintSize(length);
  }

  /** Puts the record's fields before a payload written at `body`, and closes the frame. */
  #finish(type: number, body: number, length: number): void {
    const bytes = this.#chunk;
    this.#crc = crc32cUpdate(this.#crc, bytes, body, body + length);
    let at = this.#at + WORD_BYTES;
    bytes[at++] = 0x08;
    bytes[at++] = type;
    bytes[at++] = 0x10;
    at = writeVarint(this.#crc, bytes, at);
    bytes[at++] = 0x1a;
    at = writeVarint(length, bytes, at);
    // One checksum in 16 is shorter than five bytes.
    if (at !== body) bytes.copyWithin(at, body, body + length);
    this.#close(at + length);
  }

  /** Writes the length word and padding of the record that ends at `end`. */
  #close(end: number): void {
    const bytes = this.#chunk;
    const begin = this.#at;
    const length = end - begin - WORD_BYTES;
    const padding = (WORD_BYTES - (length % WORD_BYTES)) % WORD_BYTES;
    bytes[begin] = length;
    bytes[begin + 1] = length >>> 8;
    bytes[begin + 2] = length >>> 16;
    bytes[begin + 3] = length >>> 24;
    bytes[begin + 4] = 0;
    bytes[begin + 5] = 0;
    bytes[begin + 6] = 0;
    bytes[begin + 7] = padding === 0 ? 0 : 0x80 | padding;
    for (let at = end; at < end + padding; at++) bytes[at] = 0;
    this.#at = end + padding;
    this.#offset += this.#at - begin;
  }

  #reserve(length: number): void {
    if (this.#chunk.length - this.#at >= length) return;
    if (this.#chunk.length > 0) this.#seal(true);
    this.#chunk = this.#takeChunk(length);
    this.#at = 0;
    this.#from = 0;
  }

  #takeChunk(length: number): Uint8Array {
    const at = this.#idle.findLastIndex((chunk) => chunk.length >= length);
    if (at >= 0) return this.#idle.splice(at, 1)[0];
    // The new buffer replaces one that is too short.
    this.#idle.pop();
    return this.#disk.sharedBuffer(Math.ceil(length / CHUNK_BYTES) * CHUNK_BYTES);
  }

  #seal(last: boolean): void {
    const length = this.#at - this.#from;
    if (length === 0 && !last) return;
    const offset = this.#offset - length;
    this.#runs.push({ bytes: this.#chunk, start: this.#from, end: this.#at, offset, last });
    this.#from = this.#at;
  }
}
