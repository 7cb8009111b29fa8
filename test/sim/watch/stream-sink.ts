import type { ByteSource, FrontEnd, CallId } from "../../../src/rpc/rpc.ts";

/**
 * Number of bytes that the network side queues for a stream before it reports backpressure
 * (edge/grpc/limits.ts).
 */
const HIGH_WATER_BYTES = 64 * 1024;

/** A message on its way to the client: bytes, or a source from which they are read. */
interface Item {
  readonly bytes: Uint8Array;
  readonly source: ByteSource | null;
  taken: number;
  readonly isFirstPass?: true;
}

export type Fields = Readonly<Record<string, string>>;

/** The client's side of a call: the queue of messages for it, and those that it has received. */
export class StreamReader {
  readonly messages: Uint8Array[] = [];
  readonly queue: Item[] = [];
  /** Text of the status; null while the call is open. */
  end: string | null = null;
  /** The metadata of the call. */
  fields: Fields = {};
  isInputHeld = false;
  wantsWritable = false;
  /** Largest number of bytes that were queued. Messages read from a source do not count. */
  queuedBytesMost = 0;

  get queuedBytes(): number {
    let bytes = 0;
    for (const { bytes: all, source, taken } of this.queue) {
      if (source === null) bytes += all.length - taken;
    }
    return bytes;
  }
}

/** A network side with queues like the real one, whose clients read only when `take` is called. */
export class StreamSink implements FrontEnd {
  readonly readers = new Map<CallId, StreamReader>();
  /** Set by the test to the functions of the service. */
  writable: (callId: CallId) => void = () => {};
  cancel: (callId: CallId) => void = () => {};
  /** If true, each pulled message is read twice, as by the JSON gateway, and so received twice. */
  readsTwice = false;
  isMemoryShort = false;

  reply(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const reader = this.readers.get(callId);
    if (reader === undefined) return;
    reader.messages.push(bytes.slice(start, end));
    reader.end = "ok";
  }

  replyFrom(callId: CallId, totalBytes: number, source: ByteSource): void {
    const bytes = new Uint8Array(totalBytes);
    for (let at = 0; at < totalBytes;) at += source.read(bytes, at, totalBytes - at);
    source.release();
    this.reply(callId, bytes, 0, totalBytes);
  }

  send(callId: CallId, bytes: Uint8Array, start: number, end: number): boolean {
    const reader = this.readers.get(callId)!;
    if (reader.end !== null) return true;
    reader.queue.push({ bytes: bytes.slice(start, end), source: null, taken: 0 });
    const { queuedBytes } = reader;
    reader.queuedBytesMost = Math.max(reader.queuedBytesMost, queuedBytes);
    if (queuedBytes <= HIGH_WATER_BYTES) return true;
    reader.wantsWritable = true;
    return false;
  }

  sendFrom(callId: CallId, totalBytes: number, source: ByteSource): void {
    const reader = this.readers.get(callId)!;
    if (this.readsTwice) {
      source.repeat!();
      reader.queue.push({ bytes: new Uint8Array(totalBytes), source, taken: 0, isFirstPass: true });
    }
    reader.queue.push({ bytes: new Uint8Array(totalBytes), source, taken: 0 });
    reader.wantsWritable = true;
  }

  holdInput(callId: CallId, isHeld: boolean): void {
    this.readers.get(callId)!.isInputHeld = isHeld;
  }

  finish(callId: CallId, _code: number, message: string): void {
    const reader = this.readers.get(callId);
    if (reader !== undefined) reader.end = message === "" ? "ok" : message;
  }

  isUnderMemoryPressure(): boolean {
    return this.isMemoryShort;
  }

  metadata(callId: CallId, key: string): string | undefined {
    return this.readers.get(callId)?.fields[key];
  }

  /** Lets the client read up to `bytesMax` bytes. Returns how many it has read. */
  take(callId: CallId, bytesMax: number): number {
    const reader = this.readers.get(callId)!;
    let left = bytesMax;
    while (left > 0 && reader.queue.length > 0 && reader.end === null) {
      const item = reader.queue[0]!;
      const count = Math.min(left, item.bytes.length - item.taken);
      const read = item.source?.read(item.bytes, item.taken, count) ?? count;
      if (read < 0) {
        reader.end = item.source?.failure?.message ?? "failed";
        item.source?.release();
        this.cancel(callId);
        break;
      }
      // The source has nothing yet; it must be asked again in a later event-loop iteration.
      if (read === 0 && count > 0) break;
      item.taken += read;
      left -= read;
      if (item.taken < item.bytes.length) continue;
      if (item.isFirstPass !== true) item.source?.release();
      reader.queue.shift();
      reader.messages.push(item.bytes);
    }
    this.#reportCapacity(callId, reader);
    return bytesMax - left;
  }

  #reportCapacity(callId: CallId, reader: StreamReader): void {
    const isSourceLeft = reader.queue.some(({ source }) => source !== null);
    if (!reader.wantsWritable || isSourceLeft) return;
    if (reader.queuedBytes > HIGH_WATER_BYTES / 2) return;
    reader.wantsWritable = false;
    this.writable(callId);
  }
}
