import type { ByteSource, MethodKind, CallId } from "../../rpc/rpc.ts";
import type { MessageReader } from "../../wire/grpc/message-reader.ts";
import type { HeaderField } from "../../wire/h2/types.ts";
import type { GrpcConnection } from "./connection.ts";

/**
 * One live call; later calls use the record again.
 *
 * Invariant: `connection` is null exactly while the record is free.
 * Invariant: `callId` is never the token of another call.
 */
export class Call {
  readonly slot: number;
  callId: CallId;
  connection: GrpcConnection | null = null;
  streamId = 0;
  methodId = 0;
  kind: MethodKind = "unary";
  /** The request has been given to the service, or the stream was opened there. */
  dispatched = false;
  headersSent = false;
  /** True when the client will send no more. */
  clientEnded = false;
  /** True when replies may be compressed with gzip. */
  gzip = false;
  headerBlock: Uint8Array;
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
  /** Bytes of memory charged to the door for this call: metadata, and messages that are kept. */
  chargedBytes = 0;
  /** The complete request message, while the client has not ended the stream yet. */
  request: Uint8Array | null = null;
  /** The reply that is being read from its source and sent, piece by piece. */
  source: ByteSource | null = null;
  /** True when `source` is the whole reply: the call ends successfully after it. */
  lastMessage = false;
  /** When it began, monotonic ms; only kept while calls are timed. */
  startedMs = 0;
  /** Deadline, monotonic ms; 0 when there is none. */
  deadlineMs = 0;
  /** Neighbours in the list of a slot of `Deadlines`. */
  earlier: Call | null = null;
  later: Call | null = null;
  wheelSlot = -1;

  constructor(slot: number, callId: CallId, headerBlock: Uint8Array) {
    this.slot = slot;
    this.callId = callId;
    this.headerBlock = headerBlock;
  }
}
