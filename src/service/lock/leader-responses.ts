import { DiskWait } from "../../platform/disk-reads.ts";
import type { ReplyBuffers } from "../reply-buffers.ts";
import { assert } from "../../base/assert.ts";
import { ByteWriter } from "../../base/byte-writer.ts";
import { newSpan } from "../../base/span.ts";
import type { KvStore, ReadView } from "../../state/mvcc/store/store.ts";
import { type KeyState, newKeyState } from "../../state/mvcc/types.ts";
import type { Clock } from "../../platform/clock.ts";
import { SMALL_REPLY_BYTES } from "../../rpc/parts.ts";
import type { HeaderWriter } from "../header.ts";
import type { ByteSource, ReplySink, CallId } from "../../rpc/rpc.ts";
import type { OldestKey } from "./lock-store.ts";
import { StoredKeyValue, TAG_KV } from "./stored-key-value.ts";
import { isPageDamage } from "../../storage/bolt/pages/error.ts";

export interface LeaderResponsesOptions {
  readonly store: KvStore;
  readonly buffers: ReplyBuffers;
  readonly clock: Clock;
  readonly header: HeaderWriter;
  readonly sink: ReplySink;
}

interface LargeResponse {
  readonly totalBytes: number;
  readonly source: ByteSource;
}

/** Sends LeaderResponses: a header and a stored key. */
export class LeaderResponses {
  readonly #options: LeaderResponsesOptions;
  readonly #out = new ByteWriter();
  readonly #span = newSpan();

  constructor(options: LeaderResponsesOptions) {
    this.#options = options;
  }

  /** Answers a unary call with the key that was the oldest at `revision`. */
  reply(callId: CallId, key: OldestKey, revision: number): void {
    const { sink } = this.#options;
    const large = this.#tryWrite(callId, () => this.#writeOldest(key, revision));
    if (large === "failed") return;
    if (large !== null) sink.replyFrom(callId, large.totalBytes, large.source);
    else sink.reply(callId, this.#out.bytes, 0, this.#out.length);
  }

  /** Like `reply`, on a stream. Returns false if the stream is full. */
  sendOldest(callId: CallId, key: OldestKey, revision: number): boolean {
    return this.#send(
      callId,
      this.#tryWrite(callId, () => this.#writeOldest(key, revision)),
    );
  }

  /**
   * Sends a key on a stream, with `revision` in the header. `view` protects `state` from
   * compaction. Returns false if the stream is full.
   */
  send(callId: CallId, state: KeyState, revision: number, view: ReadView): boolean {
    return this.#send(
      callId,
      this.#tryWrite(callId, () => this.#write(state, revision, view)),
    );
  }

  /** Like `send`, for a `kv` field that is already encoded. */
  sendField(
    callId: CallId,
    revision: number,
    bytes: Uint8Array,
    start: number,
    end: number,
  ): boolean {
    this.#begin(revision).raw(bytes, start, end);
    return this.#send(callId, null);
  }

  /**
   * Runs `write`. If that meets a damaged page, it fails only the call `callId` and returns
   * "failed", because the same task answers many other calls.
   */
  #tryWrite(callId: CallId, write: () => LargeResponse | null): LargeResponse | null | "failed" {
    const { sink, clock } = this.#options;
    try {
      return write();
    } catch (error) {
      if (!isPageDamage(error)) throw error;
      // Ending the call closes its observer, which is still running here.
      clock.defer(() => sink.fault(callId, error));
      return "failed";
    }
  }

  #send(callId: CallId, large: LargeResponse | null | "failed"): boolean {
    if (large === "failed") return false;
    const { sink } = this.#options;
    if (large === null) return sink.send(callId, this.#out.bytes, 0, this.#out.length);
    sink.sendFrom(callId, large.totalBytes, large.source);
    return false;
  }

  #writeOldest({ key, kv }: OldestKey, revision: number): LargeResponse | null {
    if (kv === undefined) {
      const state = newKeyState();
      this.#options.store.find(newSpan(key), revision, state);
      return this.#write(state, revision, null);
    }
    const out = this.#begin(revision);
    out.byte(TAG_KV);
    out.varint(kv.length);
    out.raw(kv, 0, kv.length);
    return null;
  }

  /** Returns a source for a large or uncached key. Otherwise writes to `#out` and returns null. */
  #write(state: KeyState, revision: number, held: ReadView | null): LargeResponse | null {
    const { store, clock } = this.#options;
    const span = this.#span;
    const isCold = store.reads.attempt(() => store.readKeyValue(state, span)) instanceof DiskWait;
    const kvBytes = state.sizeBytes;
    const out = this.#begin(revision);
    out.byte(TAG_KV);
    out.varint(kvBytes);
    if (!isCold && kvBytes <= SMALL_REPLY_BYTES) {
      out.raw(span.bytes, span.start, span.end);
      return null;
    }
    const nowMs = clock.monotonicMs();
    const view =
      held?.another(state.modRevision, nowMs) ?? store.openView(store.currentRevision, nowMs);
    assert(typeof view !== "string", "leader: the present cannot be read");
    const head = out.bytes.slice(0, out.length);
    const source = new StoredKeyValue({ store, clock, view, state, kvBytes, head });
    const { totalBytes } = source;
    return { totalBytes, source: this.#options.buffers.wrap(source, totalBytes, view) };
  }

  #begin(revision: number): ByteWriter {
    this.#out.reset();
    this.#options.header.write(this.#out, revision);
    return this.#out;
  }
}
