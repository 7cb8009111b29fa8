import {
  decodeMessage as decode,
  encodeMessageToBytes,
  type Message as WireMessage,
  type Snapshot as WireSnapshot,
} from "../../proto/gen/raftpb.ts";
import { Message, type MessageType } from "../../raft/message.ts";
import { type Entry, NO_CONF_STATE, type Snapshot } from "../../raft/types.ts";

/** A message with an index or term at or above this limit is invalid. */
const INDEX_MAX = Number.MAX_SAFE_INTEGER;

/** The bytes of a message between members: raftpb.Message. */
export function encodeMessage(message: Message): Uint8Array {
  const { type, to, from, term, logTerm, index, commit, snapshot } = message;
  const { reject, rejectHint, context } = message;
  const wire: WireMessage = {
    ...{ type, to, from, term, logTerm, index, commit, reject, rejectHint, context },
    // The codec only reads them.
    entries: message.entries as Entry[],
    snapshot: snapshot === null ? undefined : (snapshot as WireSnapshot),
    vote: 0n,
    responses: [],
  };
  return encodeMessageToBytes(wire);
}

/**
 * Decodes a peer's message; null if an index or term is out of range. The message keeps views of
 * `bytes`. @throws ProtoError if it is malformed.
 */
export function decodeMessage(bytes: Uint8Array, start: number, end: number): Message | null {
  const wire = decode(bytes, start, end);
  const numbers = [wire.term, wire.logTerm, wire.index, wire.commit, wire.rejectHint];
  if (numbers.some((number) => number >= INDEX_MAX)) return null;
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
