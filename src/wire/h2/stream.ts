import type { BodySource } from "./types.ts";

/** Kinds of items in the queue of a stream. */
export const ItemKind = { bytes: 0, headers: 1, source: 2 } as const;

/** One item that waits to be sent. */
export class SendItem {
  readonly kind: number;
  /** For `bytes`: `[start, end)` is queued, and the rest is spare. For `headers`: the block. */
  readonly bytes: Uint8Array;
  start = 0;
  end: number;
  /** True when END_STREAM is sent with the last of it. */
  endStream = false;
  readonly source: BodySource | undefined;
  /** Bytes that the source still has to return. */
  remaining: number;

  constructor(kind: number, bytes: Uint8Array, source?: BodySource, remaining = 0) {
    this.kind = kind;
    this.bytes = bytes;
    this.end = bytes.length;
    this.source = source;
    this.remaining = remaining;
  }
}

/**
 * State of one live stream (RFC 9113 §5.1). Records are used again: `id` is 0 while one is free.
 */
export class H2Stream {
  id = 0;
  /** When the peer opened the stream, in monotonic ms; Infinity on a client. */
  openedMs = Infinity;
  /** The peer sent END_STREAM. */
  receiveEnded = false;
  /** We sent END_STREAM. */
  sendEnded = false;
  /** We sent DATA. */
  dataSent = false;
  /** END_STREAM is sent or queued: nothing may follow. */
  endQueued = false;
  /** True when the owner knows of the stream: `onHeaders` was called, or the owner opened it. */
  reported = false;
  /**
   * True when the headers of the request, or of the final response, have come: the next HEADERS are
   * trailers.
   */
  headersSeen = false;
  /** True when RST_STREAM follows as soon as the queue is sent; see `sendReset` with `noError`. */
  resetAfterEnd = false;

  /** Bytes that we may still send; can be negative (§6.9.2). */
  sendWindow = 0;
  /** Bytes that the peer may still send. */
  receiveWindow = 0;
  /** Processed bytes for which the peer has not got credit yet. */
  creditBytes = 0;
  /** Bytes that have arrived and were not processed yet, on streams without automatic credit. */
  heldBytes = 0;
  autoCredit = true;

  /** Bytes that are left of the declared body; -1 when no length was declared. */
  contentLeft = -1;

  queue: SendItem[] = [];
  queuedBytes = 0;
  wantsWritable = false;
  /** The list of the sender that the stream is in, and its neighbours there. */
  next: H2Stream | null = null;
  previous: H2Stream | null = null;
  list: StreamList | null = null;

  /** Makes the record that of a new stream. */
  begin(id: number, sendWindow: number, receiveWindow: number): void {
    this.id = id;
    this.receiveEnded = false;
    this.sendEnded = false;
    this.dataSent = false;
    this.endQueued = false;
    this.reported = false;
    this.headersSeen = false;
    this.resetAfterEnd = false;
    this.sendWindow = sendWindow;
    this.receiveWindow = receiveWindow;
    this.creditBytes = 0;
    this.heldBytes = 0;
    this.contentLeft = -1;
    this.wantsWritable = false;
  }
}

/** An intrusive doubly linked list of streams, for round robin. */
export class StreamList {
  head: H2Stream | null = null;
  tail: H2Stream | null = null;

  push(stream: H2Stream): void {
    stream.list = this;
    stream.previous = this.tail;
    stream.next = null;
    if (this.tail === null) this.head = stream;
    else this.tail.next = stream;
    this.tail = stream;
  }

  remove(stream: H2Stream): void {
    if (stream.previous === null) this.head = stream.next;
    else stream.previous.next = stream.next;
    if (stream.next === null) this.tail = stream.previous;
    else stream.next.previous = stream.previous;
    stream.next = null;
    stream.previous = null;
    stream.list = null;
  }
}
