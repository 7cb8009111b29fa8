import { ByteWriter, varintSize } from "../../base/byte-writer.ts";
import { writeVarint } from "../../base/varint.ts";
import { PREFIX_BYTES, writePrefix } from "../../wire/grpc/message-reader.ts";
import type { ReplySink, CallId } from "../../rpc/rpc.ts";
import type { WatchId, WatchResponses } from "./responses.ts";

/**
 * Events are sent together up to this size (a larger one goes alone). So they fit into a frame of
 * HTTP/2 (16 KiB), and are small compared to what a stream queues (64 KiB).
 */
const BATCH_BYTES = 8 * 1024;

const NO_BYTES: Uint8Array = new Uint8Array(0);

/** The stream whose messages are gathered. */
export interface BatchOwner {
  readonly callId: CallId;
  /** The reader does not keep up: send no more for now. */
  noCapacity(): void;
}

/**
 * Batches the small responses of one stream. Many watchers of a stream often get the same change,
 * and passing each response to the front end costs more than encoding it.
 */
export class ResponseBatch {
  readonly #sink: ReplySink;
  readonly #responses: WatchResponses;
  readonly #batch = new ByteWriter();
  #owner: BatchOwner | null = null;
  #messages = 0;
  /** The last message that was made. The next one may differ only in its watch id. */
  #last = NO_BYTES;
  #lastBody = NO_BYTES;
  #lastRevision = 0;
  #idAt = 0;
  #idBytes = 0;

  constructor(sink: ReplySink, responses: WatchResponses) {
    this.#sink = sink;
    this.#responses = responses;
  }

  /**
   * Adds a response with events; `flush` sends it. The same `body` again means the same events, for
   * another watcher.
   */
  events(owner: BatchOwner, revision: number, id: WatchId, body: Uint8Array): void {
    const batch = this.#batch;
    const isFull = batch.length + body.length > BATCH_BYTES;
    if (this.#owner !== owner || isFull) this.flush();
    this.#owner = owner;
    this.#messages += 1;
    const start = batch.length;
    const idBytes = bytesOfId(id);
    const isSame = body === this.#lastBody && revision === this.#lastRevision;
    if (isSame && idBytes > 0 && idBytes === this.#idBytes) {
      batch.all(this.#last);
      writeVarint(id.low, batch.bytes, start + this.#idAt);
      return;
    }
    batch.reserve(PREFIX_BYTES);
    batch.length = start + PREFIX_BYTES;
    this.#idAt = PREFIX_BYTES + this.#responses.events(batch, revision, id, body);
    writePrefix(batch.bytes, 0, batch.length - start - PREFIX_BYTES, start);
    this.#idBytes = idBytes;
    this.#last = batch.bytes.subarray(start, batch.length);
    this.#lastBody = body;
    this.#lastRevision = revision;
  }

  /** Sends the responses that were gathered. */
  flush(): void {
    const owner = this.#owner;
    if (owner === null) return;
    this.#owner = null;
    this.#last = this.#lastBody = NO_BYTES;
    const { callId } = owner;
    const { bytes, length } = this.#batch;
    const messages = this.#messages;
    this.#messages = 0;
    this.#batch.reset();
    if (!this.#sink.sendFramed(callId, bytes, 0, length, messages)) owner.noCapacity();
  }
}

/** Bytes of an id as a varint; 0 for large ones, and for the id 0, which is not written. */
function bytesOfId({ high, low }: WatchId): number {
  return high === 0 && low > 0 ? varintSize(low) : 0;
}
