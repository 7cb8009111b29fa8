import type { FairShare } from "../../platform/sched/fair-share.ts";
import type { Lane } from "../../rpc/method-table/columns.ts";
import { type ByteSource, type Caller, type CallId, type Code, NO_CALL } from "../../rpc/rpc.ts";
import type { MessageReader } from "../../wire/grpc/message-reader.ts";
import type { HeaderField, HeaderList } from "../../wire/h2/types.ts";
import type { H2Connection } from "../../wire/h2/connection.ts";
import type { MethodKind } from "../../rpc/methods.ts";
import { PLAIN_HEADER_BLOCK } from "../../wire/grpc/reply-blocks.ts";
import { DecodedField } from "../../wire/h2/headers/kind.ts";

/** A record that had more metadata fields than this drops the array afterwards. */
const KEPT_FIELDS_MAX = 16;
/** Replaces the metadata of calls that have ended, so that their text can be freed. */
const VACANT_FIELD = new DecodedField("", "", 0);

/** Takes the HTTP/2 requests of a connection that are not gRPC. */
export interface PlainReceiver {
  /** True if the connection serves no gRPC at all. */
  readonly isHttpOnly: boolean;
  accepts(list: HeaderList): boolean;
  begin(streamId: number, list: HeaderList, ended: boolean): void;
}

/** The answer to a request that does not become a call. */
export interface Refusal {
  readonly http: number;
  readonly code: Code;
  readonly message: string;
}

/** What calls use of their connection. `GrpcConnection` implements and documents it. */
export interface CallConnection {
  readonly h2: H2Connection;
  readonly caller: Caller;
  readonly streams: { add(call: GrpcCall): void; remove(call: GrpcCall): void };
  readonly plain: PlainReceiver;
  readonly share: FairShare;
  memoryUsedBytes: number;
  livenessCalls: number;
  /** The number of watch streams with a full output queue. Only `GrpcCall.setFull` changes it. */
  fullWatches: number;
  /** True once a watch stream has been opened on it. */
  hasWatched: boolean;
  scheduleFlush(isReply?: boolean): void;
  makeRoom(bytes: number): void;
  chargeQueued(): void;
  suspendInput(isSuspended: boolean): void;
  refuse(streamId: number, ended: boolean, refusal: Refusal): void;
}

/**
 * The HTTP/2 state of a call. The next call in the same slot of the call table reuses the record.
 *
 * Invariant: `connection` is null and `callId` is NO_CALL exactly while the record is free.
 */
export class GrpcCall {
  callId: CallId = NO_CALL;
  connection: CallConnection | null = null;
  streamId = 0;
  methodId = 0;
  kind: MethodKind = "unary";
  lane: Lane = "normal";

  headersSent = false;
  /** True when the client will send no more. */
  clientEnded = false;
  isWatch = false;
  #isFullWatch = false;
  /** True when replies may be compressed with gzip. */
  gzip = false;
  headerBlock: Uint8Array = PLAIN_HEADER_BLOCK;
  /**
   * True when `client-api-version` is malformed. The call is refused for that once its request is
   * complete and can be decoded.
   */
  badVersion = false;
  /** Custom metadata: the first `fieldCount` of them. */
  readonly fields: HeaderField[] = [];
  fieldCount = 0;
  /** Allocated when a message first comes in pieces; stays with the record. */
  reader: MessageReader | null = null;
  /** Bytes of memory charged to the server for this call: metadata, and messages that are kept. */
  chargedBytes = 0;
  /** The complete request message, while the client has not ended the stream yet. */
  request: Uint8Array | null = null;
  /** The reply that is being read from its source and sent, piece by piece. */
  source: ByteSource | null = null;
  /** True when `source` is the whole reply: the call ends successfully after it. */
  lastMessage = false;
  /** When the call began, monotonic ms. Set only while calls are timed. */
  startedMs = 0;

  /** Frees the record. */
  reset(): void {
    this.callId = NO_CALL;
    this.connection = null;
    this.headersSent = false;
    this.request = null;
    this.source = null;
    this.lastMessage = false;
    this.reader?.reset();
    // Shortening the array would take as long as reading the headers of a request.
    if (this.fieldCount > KEPT_FIELDS_MAX) this.fields.length = 0;
    else for (let i = 0; i < this.fieldCount; i++) this.fields[i] = VACANT_FIELD;
    this.fieldCount = 0;
  }

  /**
   * Records whether this watch stream's output queue is full, and updates the connection's
   * `fullWatches`. It does nothing for other calls. The call must still be live.
   */
  setFull(isFull: boolean): void {
    if (!this.isWatch || isFull === this.#isFullWatch) return;
    this.#isFullWatch = isFull;
    this.connection!.fullWatches += isFull ? 1 : -1;
  }
}
