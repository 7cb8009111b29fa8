import { copyBytes } from "../../base/byte-writer.ts";
import { newSpan } from "../../base/span.ts";
import type { KvStore, ReadView } from "../../state/mvcc/store/store.ts";
import type { KeyState } from "../../state/mvcc/types.ts";
import type { Clock } from "../../platform/clock.ts";
import { type ByteSource, Code } from "../../rpc/rpc.ts";

/** LeaderResponse.kv, and Event.kv: the bytes of an event of a put are those of this field. */
export const TAG_KV = 0x12;

export interface StoredKeyValueOptions {
  readonly store: KvStore;
  readonly clock: Clock;
  /** Protects the key's state from compaction; closed at the end. */
  readonly view: ReadView;
  readonly state: KeyState;
  readonly kvBytes: number;
  /** The bytes before the KeyValue. */
  readonly head: Uint8Array;
}

/** A message whose KeyValue is read from the store while it is sent, so that it takes no memory. */
export class StoredKeyValue implements ByteSource {
  readonly failure = {
    code: Code.unavailable,
    message: "skein: the leader's value was not read in time",
  };
  readonly totalBytes: number;
  readonly #options: StoredKeyValueOptions;
  #at = 0;

  constructor(options: StoredKeyValueOptions) {
    this.#options = { ...options, state: { ...options.state } };
    this.totalBytes = options.head.length + options.kvBytes;
  }

  repeat(): void {
    // `read` begins again after the last byte.
  }

  read(into: Uint8Array, at: number, maxBytes: number): number {
    const { store, clock, view, state, kvBytes, head } = this.#options;
    // A span that outlasted this read would keep the value for as long as the client stalls.
    const span = newSpan();
    if (view.isCancelled || !store.readKeyValue(state, span)) return -1;
    if (span.end - span.start !== kvBytes) return -1;
    const isHead = this.#at < head.length;
    const from = isHead ? this.#at : span.start + this.#at - head.length;
    const end = Math.min(isHead ? head.length : span.end, from + maxBytes);
    copyBytes(isHead ? head : span.bytes, from, end, into, at);
    this.#at = (this.#at + end - from) % this.totalBytes;
    view.taken(end - from, clock.monotonicMs());
    return end - from;
  }

  release(): void {
    this.#options.view.close();
  }
}
