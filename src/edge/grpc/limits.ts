/** Limits of a gRPC door; every number is inclusive. */
export interface GrpcLimits {
  /** Largest request message after decompression, bytes: etcd's max-request-bytes + 512 KiB. */
  readonly maxMessageBytes: number;
  /** Most open connections. */
  readonly maxConnections: number;
  /** Most live calls of all connections. */
  readonly maxCalls: number;
  /** SETTINGS_MAX_CONCURRENT_STREAMS; undefined: not sent to clients. */
  readonly maxConcurrentStreams: number | undefined;
  /** Most memory for queued replies and incomplete messages of all connections together, bytes. */
  readonly memoryBytes: number;
  /** The same for a single connection, bytes. */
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
}

/** max-request-bytes of etcd, 1.5 MiB. */
const MAX_REQUEST_BYTES = 1_572_864;

/** Bytes that etcd allows a message to have beyond `--max-request-bytes`. */
const MESSAGE_OVERHEAD_BYTES = 524_288;

/** The limits of etcd 3.7.1 where it has them; the reasons for the others are beside them. */
export const DEFAULT_GRPC_LIMITS: GrpcLimits = {
  maxMessageBytes: MAX_REQUEST_BYTES + MESSAGE_OVERHEAD_BYTES,
  // About 12 KiB each when idle, 240 MiB in all; more than etcd's tests of scale use.
  maxConnections: 20_000,
  // Calls are numbered with 20 bits; a record with its reader takes about 400 bytes.
  maxCalls: 1_000_000,
  maxConcurrentStreams: undefined,
  // With memory that the garbage collector has not freed yet this stays below the planned 256 MiB.
  memoryBytes: 224 * 1024 * 1024,
  // Sixteen messages of the largest size; a well-behaved client never gets near that.
  connectionMemoryBytes: 32 * 1024 * 1024,
  // etcd accepts 16 MiB. No client needs that much, and decoding it blocks all others for 0.3 s.
  maxHeaderListBytes: 1024 * 1024,
  // grpc-go's time for a handshake.
  handshakeMs: 120_000,
  lingerMs: 5000,
  pingMinIntervalMs: 5000,
  pingAfterMs: 7_200_000,
  pingTimeoutMs: 20_000,
};

/** The default limits with `changes`; `MAX_REQUEST_BYTES` is the value of etcd's flag. */
export function grpcLimits(
  changes: Partial<GrpcLimits> & { maxRequestBytes?: number },
): GrpcLimits {
  const { maxRequestBytes: requestBytes, ...others } = changes;
  const limits = { ...DEFAULT_GRPC_LIMITS, ...others };
  if (requestBytes === undefined) return limits;
  return { ...limits, maxMessageBytes: requestBytes + MESSAGE_OVERHEAD_BYTES };
}

/**
 * Bytes that a connection passes to its socket in the turn in which it got something to say: enough
 * for all small replies. What is left over is sent in later turns, for `FLUSH_TURN_MS` in each.
 */
export const FLUSH_SLICE_BYTES = 64 * 1024;

/**
 * Memory of a live call at least (measured): its record, the stream's, and what a service keeps.
 */
export const CALL_RECORD_BYTES = 1024;

/**
 * A request message up to this size is included in `CALL_RECORD_BYTES`; a larger one is charged until
 * its call ends.
 */
export const SMALL_REQUEST_BYTES = 512;

/** When the memory is full, connections that use no more than this many bytes are still served, */
export const MODEST_CONNECTION_BYTES = 64 * 1024;
/** as long as all together stay below `memoryBytes` times this. */
export const RESERVE_FACTOR = 1.25;

/**
 * Calls already accepted are answered, and events queued for streams, also when the memory is used
 * up. When unread output reaches this multiple of the memory, the connections with most of it are
 * closed until the rest fits.
 */
export const UNREAD_FACTOR = 1.5;

/** How long large replies are read and sent in one turn, ms; the rest waits for the next turn. */
export const FLUSH_TURN_MS = 0.5;

/**
 * How long small replies are written in one turn, ms: those of 50 to 100 connections. One that is
 * put off waits for all else that the next turn does.
 */
export const SMALL_FLUSH_TURN_MS = 2;

/**
 * How long input is handled in one turn, ms. Everything else waits meanwhile: writes, jobs and
 * timers. All of it together should take at most 10 ms.
 */
export const INTAKE_TURN_MS = 3;

/**
 * Bytes of input that are handled between two looks at the clock: 400 of the smallest requests,
 * about 2 ms. Larger requests arrive in pieces of about this size anyway.
 */
export const INTAKE_SLICE_BYTES = 16 * 1024;

/**
 * A message that grows by this factor when it is unpacked, to `COSTLY_MESSAGE_BYTES` or more, takes
 * milliseconds, and one slice of input has room for eight of them.
 */
export const COSTLY_RATIO = 32;
/** Smallest message that counts as such, unpacked, bytes. */
export const COSTLY_MESSAGE_BYTES = 128 * 1024;

/** Size of a slice of input after such a message, bytes. */
export const THROTTLED_SLICE_BYTES = 1024;
/** Number of turns for which slices stay so small. */
export const THROTTLED_ITERATIONS = 1000;

/** How often connections are checked for pings, handshakes and closing, ms. */
export const TICK_MS = 1000;

/** A stream with more bytes queued than this asks its producer to wait. */
export const STREAM_HIGH_WATER_BYTES = 64 * 1024;

/**
 * With more output than this many bytes queued, nothing more is read from the connection, and its
 * replies wait.
 */
export const OUTPUT_HIGH_WATER_BYTES = 64 * 1024;

/**
 * Bytes of a request body that a client may send ahead: the largest message fits into one round
 * trip.
 */
export const STREAM_WINDOW_BYTES = 1024 * 1024;

/** The same for all streams of a connection together, bytes. */
export const CONNECTION_WINDOW_BYTES = 2 * 1024 * 1024;
