import { DiskWait } from "../../platform/disk-reads.ts";
import { TAG_KVS, writeRangeEnd } from "../../state/kv/range/range-reader.ts";
import { ByteWriter } from "../../base/byte-writer.ts";
import { copyOfSpan, newSpan } from "../../base/span.ts";
import { type KeyLookup, LOOKUP_KEYS_MAX } from "../../state/mvcc/store/key-lookup.ts";
import { createRangeRequest } from "../../proto/gen/etcdserverpb.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import type { CallId } from "../../rpc/rpc.ts";
import type { RangeContext, RangeService } from "./range-service.ts";
import { unlessDamaged } from "../../storage/bolt/pages/error.ts";

/** RangeRequest.key, field 1, and .serializable, field 7. */
const TAG_KEY = 0x0a;
const TAG_SERIALIZABLE = 0x38;
/** The longest key whose length takes one byte. */
const KEY_BYTES_MAX = 0x7f;
/** Larger entries gain nothing here, and `RangeService` knows what to do when memory is short. */
const ENTRY_BYTES_MAX = 4096;

/**
 * Which kind of get the RangeRequest in `bytes[start, end)` is: one that names a key and nothing
 * else, but perhaps `serializable`. Null for all others, and for unusual ways to encode a get.
 */
export function kindOfGet(
  bytes: Uint8Array,
  start: number,
  end: number,
): "linearizable" | "serializable" | null {
  if (end - start < 3 || bytes[start] !== TAG_KEY) return null;
  const keyBytes = bytes[start + 1];
  if (keyBytes === 0 || keyBytes > KEY_BYTES_MAX) return null;
  const rest = start + 2 + keyBytes;
  if (rest === end) return "linearizable";
  const isMarked = rest + 2 === end && bytes[rest] === TAG_SERIALIZABLE && bytes[rest + 1] === 1;
  return isMarked ? "serializable" : null;
}

/**
 * Batches the gets of one event-loop iteration and answers them at its end; see `KeyLookup` for
 * why. This is linearizable, because a get that is ready may also read any later state. The sink
 * must not call `add` from within a reply.
 */
export class Gets {
  readonly #context: RangeContext;
  readonly #ranges: RangeService;
  readonly #lookup: KeyLookup;
  readonly #callIds = new Float64Array(LOOKUP_KEYS_MAX);
  /** Reply `i` is from `#bounds[i]` to `#bounds[i + 1]`; empty if it is left to `RangeService`. */
  readonly #replies = new ByteWriter();
  readonly #bounds = new Int32Array(LOOKUP_KEYS_MAX + 1);
  readonly #span = newSpan();
  #isScheduled = false;

  constructor(context: RangeContext, ranges: RangeService) {
    this.#context = context;
    this.#ranges = ranges;
    this.#lookup = context.store.newLookup();
  }

  /** Takes the request at `start` of `bytes`, for which `kindOfGet` was not null. */
  add(callId: CallId, bytes: Uint8Array, start: number): void {
    const lookup = this.#lookup;
    const key = this.#span;
    key.bytes = bytes;
    key.start = start + 2;
    key.end = key.start + bytes[start + 1];
    this.#callIds[lookup.count] = callId;
    lookup.add(key);
    if (lookup.count === LOOKUP_KEYS_MAX) this.answer();
    else if (!this.#isScheduled) {
      this.#isScheduled = true;
      this.#context.clock.defer(this.#endOfIteration);
    }
  }

  /** Answers all that wait, now. */
  answer(): void {
    const lookup = this.#lookup;
    if (lookup.count === 0) return;
    const startMs = this.#context.clock.monotonicMs();
    try {
      // Encode all replies before sending any, because the sink's callbacks may use the store.
      this.#writeReplies();
      this.#sendReplies();
      this.#context.store.counts.ranges += lookup.count;
      this.#context.rangeTimes?.batch(startMs, lookup.count);
    } finally {
      lookup.clear();
    }
  }

  /** Refuses all that wait: the store is about to be closed. */
  stop(): void {
    const { code, message } = WIRE_ERRORS.stopped;
    for (const callId of this.#callIds.subarray(0, this.#lookup.count)) {
      this.#context.sink.finish(callId, code, message);
    }
    this.#lookup.clear();
  }

  readonly #endOfIteration = (): void => {
    this.#isScheduled = false;
    this.answer();
  };

  #writeReplies(): void {
    const { header, store } = this.#context;
    const revision = store.currentRevision;
    const lookup = this.#lookup;
    const entry = this.#span;
    const out = this.#replies;
    if (!this.#readAll(revision)) {
      // Answer each get separately, so that only the gets that need the page wait or fail.
      this.#bounds.fill(0);
      return;
    }
    out.reset();
    for (let at = 0; at < lookup.count; at++) {
      const result = lookup.resultAt(at, entry);
      if (result !== "tooLarge") header.write(out, revision);
      if (result === "found") {
        out.byte(TAG_KVS);
        out.varint(entry.end - entry.start);
        out.raw(entry.bytes, entry.start, entry.end);
        writeRangeEnd(out, false, 1);
      }
      this.#bounds[at + 1] = out.length;
    }
  }

  /** Reads the entries of all gets in the batch. Returns false if one is not cached, or damaged. */
  #readAll(revision: number): boolean {
    const read = (): void => this.#lookup.read(revision, ENTRY_BYTES_MAX);
    const outcome = unlessDamaged(() => this.#context.store.reads.attempt(read));
    return outcome !== "damaged" && !(outcome instanceof DiskWait);
  }

  #sendReplies(): void {
    const lookup = this.#lookup;
    const { sink, access } = this.#context;
    for (let at = 0; at < lookup.count; at++) {
      const callId = this.#callIds[at];
      const start = this.#bounds[at];
      const end = this.#bounds[at + 1];
      const refusal = access.isEnabled ? access.checkGet(callId, lookup.keyAt(at)) : null;
      if (refusal !== null) sink.finish(callId, refusal.code, refusal.message);
      else if (start < end) sink.reply(callId, this.#replies.bytes, start, end);
      else this.#answerAlone(callId, copyOfSpan(lookup.keyAt(at)));
    }
  }

  #answerAlone(callId: CallId, key: Uint8Array): void {
    try {
      this.#ranges.range(callId, { ...createRangeRequest(), key });
    } catch (error) {
      this.#context.sink.fault(callId, error);
    }
  }
}
