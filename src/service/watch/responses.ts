import { ByteWriter } from "../../base/byte-writer.ts";
import { Cursor, readTag, readUint } from "../../proto/wire.ts";
import type { HeaderWriter } from "../header.ts";

/** WatchResponse: 2 watch_id, 3 created, 4 canceled, 5 compact_revision, 6 cancel_reason, … */
const TAG_WATCH_ID = 0x10;
const TAG_CREATED = 0x18;
const TAG_CANCELED = 0x20;
const TAG_COMPACT_REVISION = 0x28;
const TAG_CANCEL_REASON = 0x32;
const TAG_FRAGMENT = 0x38;

/** A watch id in two halves of 32 bits, as it goes on the wire. */
export interface WatchId {
  readonly high: number;
  readonly low: number;
}

/**
 * The watch id −1, in answers that belong to no single watcher: refusals, and progress of a whole
 * stream.
 */
export const NO_WATCH_ID: WatchId = { high: 0xffff_ffff, low: 0xffff_ffff };

/** The id in halves. */
export function watchIdOf(id: bigint): WatchId {
  const bits = BigInt.asUintN(64, id);
  return { high: Number(bits >> 32n), low: Number(bits & 0xffff_ffffn) };
}

/** The fields of an answer without events, besides header and watch id. */
export interface ControlAnswer {
  readonly created?: boolean;
  readonly canceled?: boolean;
  readonly compactRevision?: number;
  readonly cancelReason?: string;
}

/** Encodes WatchResponses. The bytes in `out` are valid until the next call. */
export class WatchResponses {
  readonly out = new ByteWriter();
  readonly #header: HeaderWriter;
  /** The last header that was encoded, as many responses have the same one. */
  readonly #head = new ByteWriter();
  #headRevision = -1;
  #headTerm = 0;

  constructor(header: HeaderWriter) {
    this.#header = header;
  }

  /** An answer without events. */
  control(revision: number, id: WatchId, answer: ControlAnswer): void {
    const { out } = this;
    out.reset();
    this.#begin(out, revision, id);
    if (answer.created === true) this.#flag(TAG_CREATED);
    if (answer.canceled === true) this.#flag(TAG_CANCELED);
    const { compactRevision = 0, cancelReason = "" } = answer;
    if (compactRevision > 0) {
      out.byte(TAG_COMPACT_REVISION);
      out.varint(compactRevision);
    }
    if (cancelReason === "") return;
    out.byte(TAG_CANCEL_REASON);
    out.varint(cancelReason.length);
    // All reasons are ASCII.
    for (let i = 0; i < cancelReason.length; i += 1) out.byte(cancelReason.charCodeAt(i));
  }

  /**
   * Appends a response with events, encoded as elements of field 11, to `to`. Returns how many of
   * its bytes come before the watch id's.
   */
  events(to: ByteWriter, revision: number, id: WatchId, body: Uint8Array): number {
    this.#begin(to, revision, id);
    to.all(body);
    return this.#head.length + 1;
  }

  /** Splits events that are in memory into responses below `bytesMax`, or of one event each. */
  fragments(revision: number, id: WatchId, body: Uint8Array, bytesMax: number): Uint8Array[] {
    const { out } = this;
    const fragments: Uint8Array[] = [];
    const add = (start: number, end: number): void => {
      this.head(revision, id, end < body.length);
      out.raw(body, start, end);
      fragments.push(out.bytes.slice(0, out.length));
    };
    this.head(revision, id, true);
    const bodyBytesMax = bytesMax - out.length;
    let start = 0;
    for (const cursor = new Cursor(body, 0, body.length); cursor.pos < body.length;) {
      const eventStart = cursor.pos;
      readTag(cursor);
      const eventBytes = readUint(cursor);
      cursor.pos += eventBytes;
      if (eventStart === start || cursor.pos - start < bodyBytesMax) continue;
      add(start, eventStart);
      start = eventStart;
    }
    add(start, body.length);
    return fragments;
  }

  /** Writes everything that comes before the events. */
  head(revision: number, id: WatchId, isFragment: boolean): void {
    this.out.reset();
    this.#begin(this.out, revision, id);
    if (isFragment) this.#flag(TAG_FRAGMENT);
  }

  #begin(to: ByteWriter, revision: number, id: WatchId): void {
    const head = this.#head;
    const { term } = this.#header;
    if (revision !== this.#headRevision || term !== this.#headTerm) {
      head.reset();
      this.#header.write(head, revision);
      this.#headRevision = revision;
      this.#headTerm = term;
    }
    to.raw(head.bytes, 0, head.length);
    if (id.low === 0 && id.high === 0) return;
    to.byte(TAG_WATCH_ID);
    to.varint64(id.high, id.low);
  }

  #flag(tag: number): void {
    this.out.byte(tag);
    this.out.byte(1);
  }
}
