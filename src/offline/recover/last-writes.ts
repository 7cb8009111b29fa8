// For a partial result: what the log last said about each key, across all of its holes.

import type { KeyValue } from "../../proto/gen/mvccpb.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import { byteText } from "../../storage/salvage/plain-buckets.ts";
import type { Evidence } from "./evidence.ts";
import type { Findings } from "./findings.ts";
import { keyAt } from "./look-back.ts";
import { expectedRevision, requestOf, writesOf } from "./requests.ts";

/** Bounds the memory to about 100 MB. The newest entries are read first. */
const KEYS_MAX = 500_000;

interface LastWrite {
  readonly index: number;
  readonly isDeletion: boolean;
  /** The revision that the client expected the key to have; null if it did not say. */
  readonly expected: number | null;
  readonly lease: bigint;
}

/** The last request for each single key up to an index. Any of them may have failed. */
export class LastWrites {
  readonly #evidence: Evidence;
  readonly #writes = new Map<string, LastWrite>();
  readonly #revoked = new Set<bigint>();

  constructor(evidence: Evidence, end: number) {
    this.#evidence = evidence;
    for (const { index, id, ttl } of evidence.log.runs.flatMap((run) => run.leaseEvents)) {
      if (ttl === null && index <= end) this.#revoked.add(id);
      else this.#revoked.delete(id);
    }
    for (const run of evidence.log.runs.toReversed()) {
      for (let index = Math.min(run.last, end); index >= run.first; index--) {
        const logged = this.#writes.size < KEYS_MAX ? requestOf(run.entry(index)) : null;
        if (logged === null) continue;
        const { puts, deletes } = writesOf(logged.request);
        for (const {
          put: { key, lease },
          guard,
        } of puts)
          this.#note(key, {
            index,
            isDeletion: false,
            expected: expectedRevision(guard, key),
            lease,
          });
        for (const {
          range: { key },
          guard,
        } of deletes)
          this.#note(key, {
            index,
            isDeletion: true,
            expected: expectedRevision(guard, key),
            lease: 0n,
          });
      }
    }
  }

  #note(key: Uint8Array, write: LastWrite): void {
    const name = byteText(key);
    // A creation fails if the key exists, so the update before it says more.
    const later = this.#writes.get(name);
    if (later === undefined || (later.expected === 0 && !write.isDeletion))
      this.#writes.set(name, write);
  }

  /**
   * True if the log has asked to delete this version of a key or a later one, or to end its lease.
   */
  hasDeleted(kv: KeyValue): boolean {
    const write = this.#writes.get(byteText(kv.key));
    return this.#revoked.has(kv.lease) || (write?.isDeletion === true && this.#isAfter(write, kv));
  }

  /** Lists the keys that are not as their last request would have left them. */
  compareWith(store: KvStore, findings: Findings): void {
    for (const [name, write] of this.#writes) {
      const key = Buffer.from(name, "latin1");
      const kv = keyAt(store, key);
      const differs =
        kv === null
          ? !write.isDeletion && !this.#revoked.has(write.lease)
          : this.#isAfter(write, kv);
      if (differs)
        findings.doubt(
          "some keys are not as the log's last request for them would leave them",
          key,
        );
    }
  }

  #isAfter({ index, expected }: LastWrite, kv: KeyValue): boolean {
    return expected === null
      ? this.#evidence.puts.firstEntryOf(kv) < index
      : kv.modRevision <= expected;
  }
}
