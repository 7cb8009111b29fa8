import { ProtoError } from "../../proto/wire.ts";
import type { Message } from "../../raft/message.ts";
import type { ChunkedBody } from "../../wire/http1/chunked-body.ts";
import { FRAME_BYTES_MAX, LENGTH_BYTES, PartReader } from "./frames.ts";
import { appendMessage, decodeMessage } from "./message-codec.ts";

/** The stream is broken and has to be opened again. */
export class StreamError extends Error {}

/** Writes one kind of stream between members. */
export interface StreamEncoder {
  /** Appends a message to `body`, and returns its encoded size. */
  encode(message: Message, body: ChunkedBody): number;
  /** Sent when there is nothing else to send, to show that the stream is alive. */
  readonly heartbeat: Uint8Array;
}

/** Reads one kind of stream between members. */
export interface StreamDecoder {
  /** Calls `onMessage` for each message that is complete. @throws StreamError. */
  push(bytes: Uint8Array, start: number, end: number, onMessage: (message: Message) => void): void;
}

/** Writes etcd's "message" stream of length-prefixed messages, used for all but appends. */
export class MessageEncoder implements StreamEncoder {
  /** A MsgHeartbeat with neither sender nor receiver. */
  readonly heartbeat = Uint8Array.of(0, 0, 0, 0, 0, 0, 0, 2, 0x08, 0x08);

  encode(message: Message, body: ChunkedBody): number {
    return appendMessage(message, body);
  }
}

/** Reads the stream that `MessageEncoder` writes. */
export class MessageDecoder implements StreamDecoder {
  readonly #parts = new PartReader();
  #length = -1;

  push(bytes: Uint8Array, start: number, end: number, onMessage: (message: Message) => void): void {
    this.#parts.push(bytes, start, end);
    for (;;) {
      if (this.#length < 0) {
        const length = this.#parts.takeNumber(LENGTH_BYTES);
        if (length === null) return;
        this.#length = checkedLength(length);
      }
      const frame = this.#parts.take(this.#length);
      if (frame === null) return;
      this.#length = -1;
      const message = decodeFrame(frame);
      // A message without a receiver is a stream heartbeat, which the Raft core must not see.
      if (message !== null && message.to !== 0n) onMessage(message);
    }
  }
}

/** Returns a frame length. @throws StreamError if it exceeds `FRAME_BYTES_MAX`. */
export function checkedLength(length: number): number {
  if (length > FRAME_BYTES_MAX) throw new StreamError(`a frame of ${length} bytes`);
  return length;
}

/** Decodes the message in a frame. @throws StreamError if it is malformed. */
export function decodeFrame(frame: Uint8Array): Message | null {
  try {
    return decodeMessage(frame, 0, frame.length);
  } catch (error) {
    if (error instanceof ProtoError) throw new StreamError(`not a message: ${error.message}`);
    throw error;
  }
}
