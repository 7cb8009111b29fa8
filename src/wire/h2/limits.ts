/**
 * All limits of the HTTP/2 engine, with their reasons. `H2Options` can change some of them; the
 * others protect the process from its peers and are fixed.
 */

/** etcd (with grpc-go) accepts header lists up to this size on its ports without TLS, bytes. */
export const HEADER_LIST_MAX_BYTES = 16 * 1024 * 1024;

/**
 * Enough for puts of a few MB to be on their way without waiting for credit, within the round trips
 * of a local network.
 */
export const STREAM_WINDOW_BYTES = 1024 * 1024;

/**
 * Enough for several such streams at once. Credit takes no memory, as bodies are passed on when
 * they arrive.
 */
export const CONNECTION_WINDOW_BYTES = 4 * 1024 * 1024;

/**
 * With more output than this many bytes waiting, bodies wait in their streams. It is one write that
 * keeps a fast socket busy, and so little that it hardly delays a small reply behind it.
 */
export const OUTPUT_HIGH_WATER_BYTES = 64 * 1024;

/** A stream with more bytes queued than this asks its producer to wait. */
export const STREAM_HIGH_WATER_BYTES = 64 * 1024;

/**
 * Messages up to this size are sent at once, even while larger ones are queued; that
 * delays these by microseconds.
 */
export const SMALL_MESSAGE_BYTES = 4096;

/**
 * Most bytes that a stream sends per round when several wait: the smallest frame size that every
 * peer accepts.
 */
export const QUANTUM_BYTES = 16_384;

/**
 * Most bytes of control frames (acknowledgements, resets, credit) that a peer can make us queue
 * without reading them: 20,000 pings.
 */
export const CONTROL_BACKLOG_MAX_BYTES = 512 * 1024;

/** Memory of a queued item besides its bytes (measured). */
export const QUEUED_ITEM_BYTES = 512;

/**
 * With more bytes of replies waiting than this, further requests are refused; a client may safely
 * send those again. etcd's Go client does not do that for a write, so this is a last resort: it is
 * twice the memory that the gRPC server allows a connection, whose replies then wait in the store.
 */
export const SEND_QUEUE_REFUSE_BYTES = 64 * 1024 * 1024;

/** With more bytes of replies waiting than this, the connection is closed. */
export const SEND_QUEUE_MAX_BYTES = 256 * 1024 * 1024;

/**
 * Most open streams of a connection when we announce no limit. etcd has none, and ten thousand
 * watches are usual. This limits the memory that mere HEADERS frames can occupy to about 100 MB.
 */
export const STREAMS_HARD_MAX = 131_072;

/** A header block may have this many CONTINUATION frames of any size. */
export const CONTINUATION_FREE_FRAMES = 16;
/** Each further frame needs this many bytes. No legitimate client uses smaller frames. */
export const CONTINUATION_LEAST_BYTES = 1024;

/** Of a block in several frames, each connection may buffer this much outside the shared budget. */
export const HEADER_BLOCK_FREE_BYTES = 4 * 1024;

/**
 * Budget for frames that cause work and carry nothing: PING, WINDOW_UPDATE, PRIORITY, unknown
 * types, empty DATA. Time and real traffic refill it. grpc-go sends a PING per round trip while
 * data flows, and acknowledges data with WINDOW_UPDATEs; the data earns more than these cost.
 */
export const CONTROL_FRAMES_BURST = 2000;
/** Tokens that time adds to that budget. */
export const CONTROL_FRAMES_PER_SECOND = 500;
/**
 * Tokens that the peer earns with each HEADERS or DATA frame that we send, and with each DATA frame
 * with content that it sends.
 */
export const CONTROL_FRAMES_EARNED = 4;
/** The base cost of a SETTINGS frame, in tokens. */
export const SETTINGS_FRAME_COST = 20;
/** It costs one more token per this many open streams, because all have to be updated. */
export const SETTINGS_STREAMS_PER_COST = 256;

/**
 * Budget for streams that end by RST_STREAM, or that we reset because the peer broke a rule (rapid
 * reset, CVE-2023-44487; CVE-2025-8671). A client may cancel a thousand calls at once; each stream
 * that ends normally earns a token.
 */
export const RESETS_BURST = 2000;
/** Tokens that time adds to that budget. */
export const RESETS_PER_SECOND = 200;
/**
 * The reset of a stream that is at least this old, in ms, does not count as part of a flood. Its
 * client has waited and given up, as all clients do in an outage. Ordinary calls end sooner, so an
 * attacker gains nothing by waiting.
 */
export const FREE_RESET_AGE_MS = 25;
/**
 * Input that follows a silence of this length, in ms, may be a backlog: this process was frozen, or
 * the network was down. Calls then arrive together with their resets, however long they waited.
 */
export const BACKLOG_SILENCE_MS = 100;
/**
 * The extra stream resets that a peer may send for each ms of a silence of `BACKLOG_SILENCE_MS` or
 * more, up to `STREAMS_HARD_MAX`. An attacker gains nothing by pausing, because it could reset as
 * many streams after `FREE_RESET_AGE_MS`.
 */
export const RESETS_PER_SILENT_MS = 20;

/** How many pings too many grpc-go accepts before it ends the connection. */
export const PING_STRIKES_MAX = 2;
/** Without open streams grpc-go allows one ping in this time, ms. */
export const IDLE_PING_INTERVAL_MS = 2 * 60 * 60 * 1000;

/** How long a graceful end waits for the answer to its ping before it sends the last GOAWAY, ms. */
export const SHUTDOWN_PING_WAIT_MS = 5000;

/** Longest debug text of a GOAWAY that is shown, characters. */
export const DEBUG_TEXT_MAX = 256;

/** Size of the header tables in both directions: HTTP/2's default. */
export const HEADER_TABLE_BYTES = 4096;
