import type { BufferPool } from "../../base/buffer-pool.ts";

/**
 * Types of the HTTP/2 engine: the options of a connection, what it reports to its owner, header
 * fields and bodies. The engine has no I/O, clock or timers of its own.
 */

/** Error codes of RFC 9113 §7. */
export const ErrorCode = {
  noError: 0x0,
  protocolError: 0x1,
  internalError: 0x2,
  flowControlError: 0x3,
  settingsTimeout: 0x4,
  streamClosed: 0x5,
  frameSizeError: 0x6,
  refusedStream: 0x7,
  cancel: 0x8,
  compressionError: 0x9,
  connectError: 0xa,
  enhanceYourCalm: 0xb,
  inadequateSecurity: 0xc,
  http11Required: 0xd,
} as const;
/** A plain number, as unknown codes of a peer are passed on. */
export type ErrorCode = number;

/**
 * One decoded header field. All blocks that refer to the same entry of the HPACK table share its
 * object, so it may be kept, but only `tag` may be changed.
 */
export interface HeaderField {
  /** Lower case, one latin1 character per byte. */
  readonly name: string;
  /** One latin1 character per byte. */
  readonly value: string;
  /** A set of `HeaderKind` bits (`headers/kind.ts`); only for the engine. */
  readonly kind: number;
  /**
   * For the owner, which can store what the field means to it, for example the number of a method.
   * 0 at first.
   */
  tag: number;
}

/**
 * A validated header block. The list is valid only during the call that passes it; its fields may
 * be kept.
 */
export interface HeaderList {
  /** Entries `[0, count)` are valid; the array itself may be longer. */
  readonly fields: readonly HeaderField[];
  readonly count: number;
  /** Value of the first field with this lower-case name, or undefined. */
  get(name: string): string | undefined;
}

/**
 * A body that is made piece by piece while the reader takes it, like the service's `ByteSource`.
 * `read` writes at most `maxBytes` at `at` and returns how many bytes it has written. 0: nothing is
 * ready yet; a later `takeOutput` asks again, and until then `hasOutput` is true. -1: the body
 * cannot be completed. It is never asked for more than the rest of the body. `release` is called
 * exactly once.
 */
export interface BodySource {
  /** If true after a `read` of 0 bytes, the source is not polled until `resumeSource`. */
  readonly isWaiting?: boolean;
  read(into: Uint8Array, at: number, maxBytes: number): number;
  release(): void;
}

/**
 * A message in two parts that are sent as one, for example the prefix of gRPC and `bytes[start,
 * end)`. Both are copied.
 */
export interface MessageParts {
  prefix: Uint8Array;
  bytes: Uint8Array;
  start: number;
  end: number;
}

/** A complete unary reply: header block, one message, trailer block. The blocks are HPACK. */
export interface ReplyParts extends MessageParts {
  /** Must not change after the call, as it may have to wait. */
  headerBlock: Uint8Array;
  /** Must not change after the call, as it may have to wait. */
  trailerBlock: Uint8Array;
}

/**
 * A body of exactly `prefix.length + totalBytes` bytes, which is read from its source when there is
 * space for it.
 */
export interface SourceParts {
  /** Copied. */
  prefix: Uint8Array;
  totalBytes: number;
  source: BodySource;
  /** Sent after the body with END_STREAM; null: the stream stays open for more. */
  trailerBlock: Uint8Array | null;
}

/**
 * What a connection reports to its owner. All calls come from within methods of the connection,
 * mostly `receive` and `takeOutput`; the handler may call any method of the connection from there.
 */
export interface H2Handler {
  /**
   * A request has begun (server), or a 1xx or final response (client). `fields` is valid only
   * during the call.
   */
  onHeaders(streamId: number, fields: HeaderList, endStream: boolean): void;
  /** Trailers have arrived; they always end the peer's side of the stream. */
  onTrailers(streamId: number, fields: HeaderList): void;
  /**
   * A piece of the body has arrived: `bytes[start, end)`, valid only during the call. The last
   * piece may be empty.
   */
  onData(streamId: number, bytes: Uint8Array, start: number, end: number, endStream: boolean): void;
  /**
   * The stream was reset: by the peer, or by us because the peer broke a rule. Not called for the
   * owner's own `sendReset`, nor when both sides have ended normally. Sources are already released.
   */
  onReset(streamId: number, code: ErrorCode): void;
  /**
   * The stream accepts more, after `sendData` has returned false or a source without trailers was
   * sent.
   */
  onWritable(streamId: number): void;
  /**
   * A source has failed: `read` has returned -1, or more than asked for. Nothing more can be sent
   * on the stream, and the owner has to reset it.
   */
  onSourceFailed(streamId: number): void;
  /**
   * The peer is closing the connection. Client: streams above `lastStreamId` were not processed
   * (each gets `onReset(id, refusedStream)` before this call), and no new stream can be opened.
   */
  onGoaway(lastStreamId: number, code: ErrorCode, debug: string): void;
  /** The answer to `ping`, with its `payload`. */
  onPingAck(payload: number): void;
  /** SETTINGS of the peer have arrived, so its limits may have changed. */
  onSettings(): void;
  /** The last stream has ended after `shutdown` or a GOAWAY of the peer. Flush and close. */
  onDrained(): void;
  /**
   * The connection has failed. Send what `takeOutput` returns, a GOAWAY, then close. There are no
   * further calls for live streams, and their sources are released. Called at most once.
   */
  onConnectionError(code: ErrorCode, text: string): void;
  /** Called on a server when `limit` has refused a request. No other callback reports that. */
  onLimit?(limit: string): void;
}

/** How many pings of a client a server accepts; see `keepalive.ts` (grpc-go's rule). */
export interface PingRule {
  /**
   * Least time between pings, ms, while a stream is open (or always, with `permitWithoutStream`).
   */
  readonly minIntervalMs: number;
  /** False: without an open stream only one ping in two hours is accepted. */
  readonly permitWithoutStream: boolean;
}

/** When to send pings of our own on a silent connection. */
export interface KeepaliveRule {
  /** Send a ping when nothing has arrived for this long, ms. */
  readonly afterMs: number;
  /** Fail the connection when nothing has arrived for this long after the ping, ms. */
  readonly timeoutMs: number;
  /** True to send pings also when no stream is open, as servers do. */
  readonly withoutStream: boolean;
}

/** Memory for the incomplete header blocks of all connections of a server. */
export interface HeaderBudget {
  /** False if `bytes` are not available. */
  tryTake(bytes: number): boolean;
  release(bytes: number): void;
}

/**
 * Options of `H2Connection`. All are optional; the defaults and their reasons are in `limits.ts`.
 */
export interface H2Options {
  /** Client: the id of the first stream, odd; default 1. Ids only rise, up to 2^31. */
  readonly firstStreamId?: number;
  /**
   * Turns off the guards against floods. A proxy needs this for its connection to a member, where
   * its own clients can cause any number of resets and late frames. Default: false.
   */
  readonly trustsPeer?: boolean | undefined;
  /**
   * Monotonic time in ms, for the budgets against floods, the ping rule and keepalive. Default:
   * always 0.
   */
  readonly nowMs?: () => number;
  /**
   * Our SETTINGS_MAX_CONCURRENT_STREAMS. undefined: not announced; `STREAMS_HARD_MAX` limits the
   * number.
   */
  readonly maxConcurrentStreams?: number;
  /** Largest decoded header list, counted as in RFC 9113 §6.5.2, bytes. */
  readonly maxHeaderListBytes?: number;
  /** Our SETTINGS_HEADER_TABLE_SIZE, bytes. */
  readonly headerTableBytes?: number;
  /**
   * Our SETTINGS_INITIAL_WINDOW_SIZE: how much of a body the peer may send ahead on a stream,
   * bytes.
   */
  readonly streamWindowBytes?: number;
  /** The same for all streams together, bytes; at least 65,535. */
  readonly connectionWindowBytes?: number;
  /** Our SETTINGS_MAX_FRAME_SIZE, 16,384 to 16,777,215. */
  readonly maxFrameBytes?: number;
  /** With more output than this many bytes waiting, bodies wait in their streams. */
  readonly outputHighWaterBytes?: number;
  /** When a stream has more than this many bytes queued, `sendData` returns false. */
  readonly streamHighWaterBytes?: number;
  /**
   * True (the default): the peer gets credit for a body as it arrives; false: only by `consume`.
   */
  readonly autoCredit?: boolean;
  readonly pingRule?: PingRule;
  readonly keepalive?: KeepaliveRule;
  readonly headerBudget?: HeaderBudget;
  /** Memory for frames that the connections of a server share. */
  readonly buffers?: BufferPool;
}
