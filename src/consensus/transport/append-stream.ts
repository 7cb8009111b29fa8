import { decodeEntry, encodeEntry, sizeEntry } from "../../proto/gen/raftpb.ts";
import { ProtoError } from "../../proto/wire.ts";
import { Message, MessageType } from "../../raft/message.ts";
import type { Entry } from "../../raft/types.ts";
import type { ChunkedBody } from "../../wire/http1/chunked-body.ts";
import { PartReader, writeUint64 } from "./frames.ts";
import { appendMessage } from "./message-codec.ts";
import {
  checkedLength,
  decodeFrame,
  type StreamDecoder,
  type StreamEncoder,
  StreamError,
} from "./message-stream.ts";

/** First byte of a frame. */
const FrameType = { heartbeat: 0, entries: 1, message: 2 } as const;
const MESSAGE_TYPE = Uint8Array.of(FrameType.message);
/** The maximum number of entries in a frame. A 1 MiB message cannot hold more. */
const ENTRIES_MAX = 1024 * 1024;

/** The term and index of the last append. An append that continues from there omits both. */
interface Position {
  term: number;
  index: number;
}

/**
 * Writes etcd's stream for appends, "msgappv2": consecutive appends are sent without index and
 * term.
 */
export class AppendEncoder implements StreamEncoder {
  readonly heartbeat = Uint8Array.of(FrameType.heartbeat);
  readonly #position: Position = { term: 0, index: 0 };

  encode(message: Message, body: ChunkedBody): number {
    const position = this.#position;
    const { entries, index, logTerm, term, commit } = message;
    const goesOn = index === position.index && logTerm === position.term && logTerm === term;
    advance(position, message);
    if (goesOn) return appendEntries(entries, commit, body);
    body.write(MESSAGE_TYPE);
    return MESSAGE_TYPE.length + appendMessage(message, body);
  }
}

function appendEntries(entries: readonly Entry[], commit: number, body: ChunkedBody): number {
  let size = 1 + 8 + 8;
  for (const entry of entries) size += 8 + sizeEntry(entry);
  const start = body.append(size);
  const { bytes } = body;
  bytes[start] = FrameType.entries;
  let at = writeUint64(entries.length, bytes, start + 1);
  for (const entry of entries) {
    const end = encodeEntry(entry, bytes, at + 8);
    writeUint64(end - at - 8, bytes, at);
    at = end;
  }
  writeUint64(commit, bytes, at);
  return size;
}

function advance(position: Position, { entries, index, term }: Message): void {
  position.term = term;
  position.index = entries.at(-1)?.index ?? index;
}

/** The part of a frame that is expected next. */
type Expected = "type" | "count" | "entryLength" | "entry" | "commit" | "length" | "message";

/** Reads the stream that `AppendEncoder` writes. */
export class AppendDecoder implements StreamDecoder {
  readonly #parts = new PartReader();
  readonly #position: Position = { term: 0, index: 0 };
  readonly #from: bigint;
  readonly #to: bigint;
  #expected: Expected = "type";
  #length = 1;
  #entriesLeft = 0;
  #entries: Entry[] = [];

  /** `from` and `to` are the ids of sender and receiver, which short frames omit. */
  constructor(from: bigint, to: bigint) {
    this.#from = from;
    this.#to = to;
  }

  push(bytes: Uint8Array, start: number, end: number, onMessage: (message: Message) => void): void {
    this.#parts.push(bytes, start, end);
    for (;;) {
      const isNumber = this.#expected !== "entry" && this.#expected !== "message";
      const part = isNumber ? this.#parts.takeNumber(this.#length) : this.#parts.take(this.#length);
      if (part === null) return;
      const message = typeof part === "number" ? this.#takeNumber(part) : this.#takeBytes(part);
      if (message !== null) onMessage(message);
    }
  }

  #expect(expected: Expected, length: number): null {
    this.#expected = expected;
    this.#length = length;
    return null;
  }

  #takeNumber(value: number): Message | null {
    const expected = this.#expected;
    if (expected === "type") return this.#takeType(value);
    if (expected === "entryLength") return this.#expect("entry", checkedLength(value));
    if (expected === "length") return this.#expect("message", checkedLength(value));
    if (expected === "commit") {
      this.#expect("type", 1);
      return this.#shortMessage(value);
    }
    if (value > ENTRIES_MAX) throw new StreamError("too many entries");
    this.#entriesLeft = value;
    this.#entries = [];
    return this.#expectEntry();
  }

  #takeBytes(part: Uint8Array): Message | null {
    if (this.#expected === "message") {
      this.#expect("type", 1);
      return this.#fullMessage(part);
    }
    this.#entries.push(entryOf(part));
    this.#entriesLeft -= 1;
    return this.#expectEntry();
  }

  #takeType(type: number): null {
    if (type === FrameType.heartbeat) return this.#expect("type", 1);
    if (type === FrameType.entries) return this.#expect("count", 8);
    if (type === FrameType.message) return this.#expect("length", 8);
    throw new StreamError(`a frame of type ${type}`);
  }

  #expectEntry(): null {
    return this.#entriesLeft > 0 ? this.#expect("entryLength", 8) : this.#expect("commit", 8);
  }

  #shortMessage(commit: number): Message {
    const message = new Message(MessageType.app, this.#to);
    const { term, index } = this.#position;
    message.from = this.#from;
    message.term = term;
    message.logTerm = term;
    message.index = index;
    message.commit = commit;
    message.entries = this.#entries;
    this.#position.index += this.#entries.length;
    return message;
  }

  #fullMessage(part: Uint8Array): Message | null {
    const message = decodeFrame(part);
    if (message !== null) advance(this.#position, message);
    return message;
  }
}

function entryOf(part: Uint8Array): Entry {
  try {
    return decodeEntry(part, 0, part.length) as Entry;
  } catch (error) {
    if (error instanceof ProtoError) throw new StreamError(`not an entry: ${error.message}`);
    throw error;
  }
}
