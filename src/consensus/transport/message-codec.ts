import {
  decodeMessage as decode,
  encodeMessageToBytes,
  measureMessage,
  putMessage,
  type Message as WireMessage,
  type Snapshot as WireSnapshot,
} from "../../proto/gen/raftpb.ts";
import { SizeTape } from "../../proto/wire.ts";
import { Message, MessageType } from "../../raft/message.ts";
import { type Entry, NO_CONF_STATE, type Snapshot } from "../../raft/types.ts";
import type { ChunkedBody } from "../../wire/http1/chunked-body.ts";
import { LENGTH_BYTES, writeUint64 } from "./frames.ts";

/** A message with an index or term at or above this limit is invalid. */
const INDEX_MAX = Number.MAX_SAFE_INTEGER;

/** True for a numbered batch of proposals. etcd must never get one, because it can panic. */
export function isNumberedBatch({ type, term }: Message): boolean {
  return type === MessageType.prop && term !== 0;
}

/** The bytes of a message between members: raftpb.Message. */
export function encodeMessage(message: Message): Uint8Array {
  return encodeMessageToBytes(wireOf(message));
}

/** Appends a message to `body`, with its length in front. Returns the size of both. */
export function appendMessage(message: Message, body: ChunkedBody): number {
  const wire = wireOf(message);
  const tape = new SizeTape();
  const size = measureMessage(wire, tape);
  const at = body.append(LENGTH_BYTES + size);
  putMessage(wire, body.bytes, writeUint64(size, body.bytes, at), tape);
  return LENGTH_BYTES + size;
}

function wireOf(message: Message): WireMessage {
  const { snapshot } = message;
  return {
    type: message.type,
    to: message.to,
    from: message.from,
    term: message.term,
    logTerm: message.logTerm,
    index: message.index,
    commit: message.commit,
    reject: message.reject,
    rejectHint: message.rejectHint,
    context: message.context,
    // The codec only reads them.
    entries: message.entries as Entry[],
    snapshot: snapshot === null ? undefined : (snapshot as WireSnapshot),
    vote: 0n,
    responses: [],
  };
}

/**
 * Decodes a peer's message; null if an index or term is out of range. The message keeps views of
 * `bytes`. @throws ProtoError if it is malformed.
 */
export function decodeMessage(bytes: Uint8Array, start: number, end: number): Message | null {
  const wire = decode(bytes, start, end);
  const highest = Math.max(wire.term, wire.logTerm, wire.index, wire.commit, wire.rejectHint);
  if (highest >= INDEX_MAX) return null;
  const message = new Message(wire.type as MessageType, wire.to);
  message.from = wire.from;
  message.term = wire.term;
  message.logTerm = wire.logTerm;
  message.index = wire.index;
  message.entries = wire.entries as Entry[];
  message.commit = wire.commit;
  message.snapshot = snapshotOf(wire.snapshot);
  message.reject = wire.reject;
  message.rejectHint = wire.rejectHint;
  message.context = wire.context;
  return message;
}

/** etcd 3.5 puts an empty snapshot into every message. */
function snapshotOf(wire: WireSnapshot | undefined): Snapshot | null {
  const metadata = wire?.metadata;
  if (wire === undefined || metadata === undefined || metadata.index === 0) return null;
  const { index, term, confState = NO_CONF_STATE } = metadata;
  return { data: wire.data, metadata: { index, term, confState } };
}
