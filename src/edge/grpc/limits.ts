/** Limits of a gRPC server; every number is inclusive. */
export interface GrpcLimits {
  /** Largest request message after decompression, bytes: etcd's max-request-bytes + 512 KiB. */
  readonly maxMessageBytes: number;
  /** The maximum number of calls in flight, over all connections. */
  readonly maxCalls: number;
  /** SETTINGS_MAX_CONCURRENT_STREAMS; undefined: not sent to clients. */
  readonly maxConcurrentStreams: number | undefined;
  /** The most that one connection may hold of the `connections` account, in bytes. */
  readonly connectionMemoryBytes: number;
  /** Largest decoded header list, bytes. */
  readonly maxHeaderListBytes: number;
  /** How long after its accept a client may take for its first SETTINGS, ms. */
  readonly handshakeMs: number;
  /** How long a client may take to close the connection after our GOAWAY, ms. */
  readonly lingerMs: number;
  /** Least time between two pings of a client, ms. */
  readonly pingMinIntervalMs: number;
  /** After this much silence we send a ping, ms; 0: never. */
  readonly pingAfterMs: number;
  /** If it is not answered within this time the connection is closed, ms. */
  readonly pingTimeoutMs: number;
  /**
   * False if the three limits above do not hold over TLS. etcd applies them only where grpc-go runs
   * the connection. On a TLS port that also serves HTTP, Go's HTTP/2 server does, which neither
   * counts nor sends pings. The budget for frames without content bounds a flood everywhere.
   */
  readonly hasKeepaliveOverTls: boolean;
}

/** max-request-bytes of etcd, 1.5 MiB. */
const MAX_REQUEST_BYTES = 1_572_864;

/** Bytes that etcd allows a message to have beyond `--max-request-bytes`. */
const MESSAGE_OVERHEAD_BYTES = 524_288;

/** The limits of etcd 3.7.1 where it has them; the reasons for the others are beside them. */
export const DEFAULT_GRPC_LIMITS: GrpcLimits = {
  maxMessageBytes: MAX_REQUEST_BYTES + MESSAGE_OVERHEAD_BYTES,
  // Calls are numbered with 20 bits; a record with its reader takes about 400 bytes.
  maxCalls: 1_000_000,
  maxConcurrentStreams: undefined,
  // Sixteen messages of the default maximum size.
  connectionMemoryBytes: 32 * 1024 * 1024,
  // etcd accepts 16 MiB. No client needs that much, and decoding it blocks all others for 0.3 s.
  maxHeaderListBytes: 1024 * 1024,
  // grpc-go's time for a handshake.
  handshakeMs: 120_000,
  lingerMs: 5000,
  pingMinIntervalMs: 5000,
  pingAfterMs: 7_200_000,
  pingTimeoutMs: 20_000,
  hasKeepaliveOverTls: true,
};

/** The default limits with `changes`. `maxRequestBytes` is the value of `--max-request-bytes`. */
export function grpcLimits(
  changes: Partial<GrpcLimits> & { maxRequestBytes?: number },
): GrpcLimits {
  const { maxRequestBytes: requestBytes, ...others } = changes;
  const limits = { ...DEFAULT_GRPC_LIMITS, ...others };
  if (requestBytes === undefined) return limits;
  return { ...limits, maxMessageBytes: requestBytes + MESSAGE_OVERHEAD_BYTES };
}

/**
 * Bytes that a connection sends at the `output` priority: enough for all small replies. With more
 * output it counts as backlogged, and continues at the `bulk` priority.
 */
export const FLUSH_SLICE_BYTES = 64 * 1024;

/** The measured minimum memory of a call: its record, its stream and the service's state. */
export const CALL_RECORD_BYTES = 1024;

/**
 * A request message up to this size is included in `CALL_RECORD_BYTES`; a larger one is charged
 * until its call ends.
 */
export const SMALL_REQUEST_BYTES = 512;

/** When the account is full, connections that hold at most this many bytes are still served. */
export const MODEST_CONNECTION_BYTES = 64 * 1024;
/** Even those are refused once the account holds this multiple of its cap. */
export const RESERVE_FACTOR = 1.25;

/**
 * Replies and events of accepted calls are queued even when the account is full. When unread output
 * reaches this multiple of the cap, the connections with the most are closed until the rest fits.
 */
export const UNREAD_FACTOR = 1.5;

/**
 * The part of the process's memory limit for input that waits to be parsed. Every connection can
 * add one read before it is paused. Above this, heavy clients lose the connections that send more.
 */
export const UNPARSED_FRACTION = 1 / 8;

/**
 * Bytes of input between two clock reads: 400 of the smallest requests, about 2 ms. Larger requests
 * arrive in frames of about this size anyway.
 */
export const INTAKE_SLICE_BYTES = 16 * 1024;

/**
 * A message is costly if decompression grows it by this factor, to `COSTLY_MESSAGE_BYTES` or more.
 * It takes milliseconds, and one slice of input can hold eight of them.
 */
export const COSTLY_RATIO = 32;
/** The minimum decompressed size of a costly message. */
export const COSTLY_MESSAGE_BYTES = 128 * 1024;

/** The size of a slice of input after a costly message. */
export const THROTTLED_SLICE_BYTES = 1024;
/** Event-loop iterations for which slices stay that small. */
export const THROTTLED_ITERATIONS = 1000;

/** How often connections are checked for pings, handshakes and closing, ms. */
export const TICK_MS = 1000;

/** A stream with more bytes queued than this asks its producer to wait. */
export const STREAM_HIGH_WATER_BYTES = 64 * 1024;

/**
 * The most that a full watch stream adds under memory pressure. It counts only against the account,
 * so that unread events do not make the other calls of the connection fail.
 */
export const FULL_WATCH_BYTES = 32 * 1024;

/**
 * With more output than this many bytes queued, nothing more is read from the connection, and its
 * replies wait.
 */
export const OUTPUT_HIGH_WATER_BYTES = 64 * 1024;

/** Bytes of a request that a client may send ahead, so that most need no extra round trip. */
export const STREAM_WINDOW_BYTES = 1024 * 1024;

/** A request above this size, one frame, always needs admission. */
export const LARGE_REQUEST_BYTES = 16 * 1024;

/**
 * The stream window of a throttled connection, where every larger request needs admission. Each
 * waiting request buffers this much, and a client may have thousands of them.
 */
export const THROTTLED_WINDOW_BYTES = 1024;

/** Bytes that a client may send ahead on all streams of a connection together. */
const CONNECTION_WINDOW_BYTES = { min: 256 * 1024, max: 2 * 1024 * 1024 };
/** Throttling cannot stop data in flight, so the account must hold this many full windows. */
const WINDOWS_PER_ACCOUNT = 64;

/** The connection window, in bytes, for a `connections` account with this cap. */
export function connectionWindowBytes(capBytes: number): number {
  const { min, max } = CONNECTION_WINDOW_BYTES;
  return Math.min(Math.max(Math.floor(capBytes / WINDOWS_PER_ACCOUNT), min), max);
}
