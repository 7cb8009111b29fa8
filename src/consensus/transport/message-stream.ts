import { ProtoError } from "../../proto/wire.ts";
import type { Message } from "../../raft/message.ts";
import type { ChunkedBody } from "../../wire/http1/chunked-body.ts";
import { appendFramed, FRAME_BYTES_MAX, PartReader, readUint64 } from "./frames.ts";
import { decodeMessage, encodeMessage } from "./message-codec.ts";

/** The stream is broken and has to be opened again. */
export class StreamError extends Error {}

/** Writes one kind of stream between members. */
export interface StreamEncoder {
  /** Appends the next message of this stream to `body`; returns its bytes. */
  encode(message: Message, body: ChunkedBody): number;
  /** Sent when there is nothing else to send, to show that the stream is alive. */
  readonly heartbeat: Uint8Array;
}

/** Reads one kind of stream between members. */
export interface StreamDecoder {
  /** Calls `onMessage` for each message that is complete. @throws StreamError. */
  push(bytes: Uint8Array, start: number, end: number, onMessage: (message: Message) => void): void;
}

/** The stream for everything but appends: each message behind its length. */
export class MessageEncoder implements StreamEncoder {
  /** A heartbeat from nobody to nobody. */
  readonly heartbeat = Uint8Array.of(0, 0, 0, 0, 0, 0, 0, 2, 0x08, 0x08);

  encode(message: Message, body: ChunkedBody): number {
    return appendFramed(encodeMessage(message), body);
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
        const length = this.#parts.take(8);
        if (length === null) return;
        this.#length = checkedLength(length);
      }
      const frame = this.#parts.take(this.#length);
      if (frame === null) return;
      this.#length = -1;
      const message = decodeFrame(frame);
      // Heartbeats of the stream, in every version of etcd; they are not for the Raft core.
      if (message !== null && message.to !== 0n) onMessage(message);
    }
  }
}

/** @throws StreamError beyond the longest frame. */
export function checkedLength(bytes: Uint8Array): number {
  const length = readUint64(bytes);
  if (length > FRAME_BYTES_MAX) throw new StreamError(`a frame of ${length} bytes`);
  return length;
}

/** @throws StreamError for bytes that are no message. */
export function decodeFrame(frame: Uint8Array): Message | null {
  try {
    return decodeMessage(frame, 0, frame.length);
  } catch (error) {
    if (error instanceof ProtoError) throw new StreamError(`not a message: ${error.message}`);
    throw error;
  }
}
