import { assert } from "../base/assert.ts";

/**
 * Levels of nested messages a decoder accepts, the outermost counted: the limit of Go's protobuf,
 * so that we refuse exactly what etcd refuses.
 */
export const MESSAGE_DEPTH_MAX = 10_000;

/** Levels of unknown groups that may be skipped (Go's protowire counts one more than messages). */
export const GROUP_DEPTH_MAX = 10_001;

/**
 * Recursive fields (a txn in a txn) deeper than this are deferred to a queue. This keeps stack use
 * below about 30 KiB for any accepted message.
 */
const CHAIN_MAX = 64;

/** Largest magnitude of a decoded `number`. Larger values saturate. */
export const NUMBER_MAX = 2 ** 53;

/** Input that cannot be decoded, or a message nested too deeply to encode. */
export class ProtoError extends Error {
  override readonly name = "ProtoError";
}

/** @throws ProtoError always; the text is Go's. */
export function malformed(): never {
  throw new ProtoError("proto: cannot parse invalid wire-format data");
}

interface Deferred {
  readonly merge: (into: never, c: Cursor) => void;
  readonly into: unknown;
  readonly start: number;
  readonly end: number;
  readonly depth: number;
}

/**
 * A decoder's position: `bytes[pos, end)` is the unread part of the current message. After a
 * ProtoError, call `reset` before reusing the cursor.
 *
 * Invariant: pos <= end <= bytes.length.
 */
export class Cursor {
  bytes: Uint8Array;
  pos: number;
  end: number;
  /** Current nesting depth; 1 in the outermost message. */
  depth = 1;
  /** Recursive fields on the machine stack. */
  chain = 0;
  /** The two halves of the last 64-bit varint, as int32 (see `readPair`). */
  low = 0;
  high = 0;
  /** Nested messages that were deferred at CHAIN_MAX. */
  deferred: Deferred[] | undefined = undefined;
  /**
   * True in an entry of the log, where all is accepted that etcd before 3.7 accepts. That etcd logs
   * a request before it checks permissions, with its unknown fields and with any bytes as text.
   */
  isInLog = false;

  /** @throws AssertionError unless 0 <= start <= end <= bytes.length. */
  constructor(bytes: Uint8Array, start: number, end: number) {
    assert(start >= 0 && start <= end && end <= bytes.length, "cursor out of bounds");
    this.bytes = bytes;
    this.pos = start;
    this.end = end;
  }

  /**
   * Reuses the cursor for other input.
   * @throws AssertionError if the range is out of bounds.
   */
  reset(bytes: Uint8Array, start: number, end: number): void {
    assert(start >= 0 && start <= end && end <= bytes.length, "cursor out of bounds");
    this.bytes = bytes;
    this.pos = start;
    this.end = end;
    this.depth = 1;
    this.chain = 0;
    this.deferred = undefined;
  }
}

/**
 * Narrows the cursor to a nested message in the next `length` bytes. Returns the outer end, to be
 * passed to `leave`.
 * @throws ProtoError if the message is truncated or nested deeper than MESSAGE_DEPTH_MAX.
 */
export function enter(c: Cursor, length: number): number {
  const outer = c.end;
  if (length > outer - c.pos) malformed();
  if (++c.depth > MESSAGE_DEPTH_MAX) tooDeep();
  c.end = c.pos + length;
  return outer;
}

/** Undoes `enter` once the nested message is read to its end. */
export function leave(c: Cursor, outer: number): void {
  c.end = outer;
  c.depth -= 1;
}

/** @throws ProtoError always. */
export function tooDeep(): never {
  throw new ProtoError("proto: exceeded maximum recursion depth");
}

/**
 * Decodes the entered message with `merge`, or defers it to `drain` if the recursion is deep. The
 * queue is FIFO, so merges into the same target keep their order.
 */
export function mergeRecursive<T>(c: Cursor, merge: (into: T, c: Cursor) => void, into: T): void {
  if (c.chain < CHAIN_MAX) {
    c.chain += 1;
    merge(into, c);
    c.chain -= 1;
    return;
  }
  c.deferred ??= [];
  c.deferred.push({ merge, into, start: c.pos, end: c.end, depth: c.depth });
  c.pos = c.end;
}

/** Decodes all deferred messages. Call once, at the end of the outermost message. */
export function drain(c: Cursor): void {
  const work = c.deferred;
  if (work === undefined) return;
  for (let i = 0; i < work.length; i++) {
    const item = work[i] as Deferred;
    c.pos = item.start;
    c.end = item.end;
    c.depth = item.depth;
    c.chain = 0;
    item.merge(item.into as never, c);
  }
}
