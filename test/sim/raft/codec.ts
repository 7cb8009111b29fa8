import { type ByteWriter, copyBytes, varintSize } from "../../../src/base/byte-writer.ts";
import { Message, type MessageType } from "../../../src/raft/message.ts";
import {
  type ConfState,
  type Entry,
  type EntryType,
  NO_DATA,
  NO_ENTRIES,
  type Snapshot,
} from "../../../src/raft/types.ts";

/** A message begins with a byte each for type, receiver, sender and flags. */
const FIXED_BYTES = 4;

/** The ids of all possible members of a simulated group. */
const IDS: readonly bigint[] = Array.from({ length: 256 }, (_, id) => BigInt(id));

/** The id of member `n`. Always returns the same bigint, to save memory. */
export function idOf(n: number): bigint {
  return IDS[n]!;
}

const ID_WORD = new BigUint64Array(1);
const ID_BYTES = new Uint8Array(ID_WORD.buffer);

/** The inverse of `idOf`, in either byte order. `Number(id)` would call into V8's runtime. */
export function numberOf(id: bigint): number {
  ID_WORD[0] = id;
  return ID_BYTES[0]! | ID_BYTES[7]!;
}

/** Encodes numbers below 2^32 for a `Reader`, with `spareBytes` of capacity behind them. */
export function pack(numbers: readonly number[], spareBytes = 0): Uint8Array {
  let length = spareBytes;
  for (let i = 0; i < numbers.length; i += 1) length += varintSize(numbers[i]!);
  const bytes = new Uint8Array(length);
  let at = 0;
  for (let i = 0; i < numbers.length; i += 1) at = putNumber(bytes, at, numbers[i]!);
  return bytes;
}

/** Writes a number at `at`, which must be within the capacity; returns its end. */
function putNumber(bytes: Uint8Array, at: number, number: number): number {
  let end = at;
  let rest = number;
  for (; rest >= 0x80; rest >>>= 7) bytes[end++] = rest | 0x80;
  bytes[end] = rest;
  return end + 1;
}

/** Reads numbers and bytes one after another. */
export class Reader {
  readonly #bytes: Uint8Array;
  #at: number;

  constructor(bytes: Uint8Array, at = 0) {
    this.#bytes = bytes;
    this.#at = at;
  }

  get isAtEnd(): boolean {
    return this.#at === this.#bytes.length;
  }

  number(): number {
    const first = this.#bytes[this.#at]!;
    if (first < 0x80) {
      this.#at += 1;
      return first;
    }
    return this.#longNumber();
  }

  #longNumber(): number {
    let value = 0;
    for (let shift = 0; ; shift += 7) {
      const byte = this.#bytes[this.#at++]!;
      value |= (byte & 0x7f) << shift;
      if (byte < 0x80) return value >>> 0;
    }
  }

  /** Reads bytes and returns a copy, since the underlying buffer may be reused. */
  bytes(): Uint8Array {
    const length = this.number();
    if (length === 0) return NO_DATA;
    const bytes = new Uint8Array(length);
    copyBytes(this.#bytes, this.#at, this.#at + length, bytes, 0);
    this.#at += length;
    return bytes;
  }

  list<T>(read: () => T): T[] {
    const list: T[] = [];
    for (let left = this.number(); left > 0; left -= 1) list.push(read());
    return list;
  }

  ids(): bigint[] {
    return this.list(() => idOf(this.number()));
  }
}

/** Encodes numbers and then bytes, for `Reader.bytes`. */
export function packBytes(numbers: readonly number[], bytes: Uint8Array): Uint8Array {
  const all = pack([...numbers, bytes.length], bytes.length);
  copyBytes(bytes, 0, bytes.length, all, all.length - bytes.length);
  return all;
}

export function writeBytes(out: ByteWriter, bytes: Uint8Array): void {
  out.varint(bytes.length);
  if (bytes.length > 0) out.raw(bytes, 0, bytes.length);
}

function writeIds(out: ByteWriter, ids: readonly bigint[]): void {
  out.varint(ids.length);
  for (const id of ids) out.varint(numberOf(id));
}

export function writeEntry(out: ByteWriter, { type, term, index, data }: Entry): void {
  out.varint(type);
  out.varint(term);
  out.varint(index);
  writeBytes(out, data);
}

export function readEntry(from: Reader): Entry {
  const type = from.number() as EntryType;
  return { type, term: from.number(), index: from.number(), data: from.bytes() };
}

export function writeSnapshot(out: ByteWriter, { data, metadata }: Snapshot): void {
  const { confState, index, term } = metadata;
  out.varint(index);
  out.varint(term);
  writeIds(out, confState.voters);
  writeIds(out, confState.learners);
  writeIds(out, confState.votersOutgoing);
  writeIds(out, confState.learnersNext);
  out.varint(confState.autoLeave ? 1 : 0);
  writeBytes(out, data);
}

export function readSnapshot(from: Reader): Snapshot {
  const index = from.number();
  const term = from.number();
  const confState: ConfState = {
    voters: from.ids(),
    learners: from.ids(),
    votersOutgoing: from.ids(),
    learnersNext: from.ids(),
    autoLeave: from.number() === 1,
  };
  return { data: from.bytes(), metadata: { confState, index, term } };
}

/**
 * Encodes a message to another member, in place of what `out` contains. Messages to the member's
 * own storage are never encoded.
 */
export function encodeMessage(out: ByteWriter, message: Message): void {
  out.reset();
  // An empty writer has capacity for these numbers.
  const { bytes } = out;
  bytes[0] = message.type;
  bytes[1] = numberOf(message.to);
  bytes[2] = numberOf(message.from);
  bytes[3] = (message.reject ? 1 : 0) + (message.snapshot === null ? 0 : 2);
  let at = putNumber(bytes, FIXED_BYTES, message.term);
  at = putNumber(bytes, at, message.logTerm);
  at = putNumber(bytes, at, message.index);
  at = putNumber(bytes, at, message.commit);
  out.length = putNumber(bytes, at, message.rejectHint);
  writeBytes(out, message.context);
  out.varint(message.entries.length);
  for (let i = 0; i < message.entries.length; i += 1) writeEntry(out, message.entries[i]!);
  if (message.snapshot !== null) writeSnapshot(out, message.snapshot);
}

export function decodeMessage(bytes: Uint8Array): Message {
  const message = new Message(bytes[0] as MessageType, idOf(bytes[1]!));
  message.from = idOf(bytes[2]!);
  const flags = bytes[3]!;
  const from = new Reader(bytes, FIXED_BYTES);
  message.term = from.number();
  message.logTerm = from.number();
  message.index = from.number();
  message.commit = from.number();
  message.reject = (flags & 1) === 1;
  message.rejectHint = from.number();
  message.context = from.bytes();
  const count = from.number();
  if (count > 0) {
    const entries: Entry[] = [];
    for (let left = count; left > 0; left -= 1) entries.push(readEntry(from));
    message.entries = entries;
  } else {
    message.entries = NO_ENTRIES;
  }
  if ((flags & 2) === 2) message.snapshot = readSnapshot(from);
  return message;
}
