// Events on their way from a replica to a watcher. They stay in the encoding that clients get.

import type { ByteWriter } from "../../base/byte-writer.ts";
import { type ByteSpan, compareSpans } from "../../base/span.ts";
import { Cursor, ProtoError, readLength, readTag, readUint } from "../../proto/wire.ts";
import { type EventEncoder, TAG_EVENTS, TAG_TYPE } from "../../state/mvcc/watch/event-encoder.ts";
import { SUBS_PER_RANK } from "../protocol/group-keys.ts";

/** The memory of a ShardEvent besides its bytes. */
export const EVENT_BYTES = 150;

/** Appends the encoder's event to a page: see `Answer.events`. */
export function writeEvent(encoder: EventEncoder, withPrev: boolean, page: ByteWriter): void {
  page.varint(encoder.main);
  page.varint(encoder.sub);
  encoder.write(withPrev, page);
}

/** The events of a page, which they refer to. Returns null if it is malformed. */
export function readEvents(page: Uint8Array): ShardEvent[] | null {
  const events: ShardEvent[] = [];
  const cursor = new Cursor(page, 0, page.length);
  try {
    while (cursor.pos < cursor.end) events.push(new ShardEvent(cursor));
  } catch (error) {
    if (error instanceof ProtoError) return null;
    throw error;
  }
  return events;
}

/** One event in a page. As a span, it is the event's key. */
export class ShardEvent implements ByteSpan {
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
  readonly revision: number;
  readonly sub: number;
  readonly isDelete: boolean;
  /** The bounds of the mvccpb.Event. Its prev_kv, if any, begins at `#kvEnd`. */
  readonly #eventStart: number;
  readonly #kvEnd: number;
  readonly #eventEnd: number;

  /** Reads only as far as the key, and moves `cursor` to the next event. @throws ProtoError */
  constructor(cursor: Cursor) {
    this.bytes = cursor.bytes;
    this.revision = readUint(cursor);
    this.sub = readUint(cursor);
    this.#eventEnd = enterField(cursor);
    this.#eventStart = cursor.pos;
    this.isDelete = cursor.bytes[cursor.pos] === TAG_TYPE;
    if (this.isDelete) cursor.pos += 2;
    this.#kvEnd = enterField(cursor);
    this.end = enterField(cursor);
    this.start = cursor.pos;
    cursor.pos = this.#eventEnd;
  }

  get memoryBytes(): number {
    return EVENT_BYTES + this.#eventEnd - this.#eventStart;
  }

  /** The part of `memoryBytes` that its prev_kv takes. */
  get prevBytes(): number {
    return this.#eventEnd - this.#kvEnd;
  }

  /** Appends the event as an element of WatchResponse.events. */
  write(withPrev: boolean, out: ByteWriter): void {
    const end = withPrev ? this.#eventEnd : this.#kvEnd;
    out.byte(TAG_EVENTS);
    out.varint(end - this.#eventStart);
    out.raw(this.bytes, this.#eventStart, end);
  }

  /** etcd's order for the events of two groups: by revision, then by operation, then by key. */
  precedes(other: ShardEvent): boolean {
    if (this.revision !== other.revision) return this.revision < other.revision;
    const ranks = Math.floor(this.sub / SUBS_PER_RANK) - Math.floor(other.sub / SUBS_PER_RANK);
    return (ranks || compareSpans(this, other)) < 0;
  }
}

/** Moves to the content of a length-delimited field, and returns its end. */
function enterField(cursor: Cursor): number {
  readTag(cursor);
  return readLength(cursor) + cursor.pos;
}
