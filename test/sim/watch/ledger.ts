import type { Event, KeyValue } from "../../../src/proto/gen/mvccpb.ts";

/**
 * A change: the new value of a key, the deletion of one (`end` is null), or that of all keys in
 * [key, end).
 */
export type Change =
  | { readonly key: string; readonly value: string }
  | { readonly key: string; readonly end: string | null };

/** An event that watchers must receive. */
export interface LedgerEvent {
  readonly revision: number;
  readonly key: string;
  readonly isDelete: boolean;
  /**
   * `hash` covers the whole event except the previous state of the key; `prevHash` covers that, and
   * is 0 when the key did not exist.
   */
  readonly hash: number;
  readonly prevHash: number;
}

const bytesOf = (text: string): Uint8Array => Buffer.from(text, "latin1");

/**
 * Records the changes of each revision, as acknowledged or found later, and derives the events from
 * them. Keys and values have one character per byte.
 */
export class WatchLedger {
  /** All events up to the revision `complete`, in order. */
  readonly events: LedgerEvent[] = [];
  /** All revisions up to this one are known. A new store has revision 1. */
  complete = 1;
  /** The highest revision for which a compaction was requested. */
  compacted = 0;
  /** On shards: the revisions at which a lease ended while one of its groups was absent. */
  readonly placeholders = new Set<number>();
  readonly #later = new Map<number, readonly Change[]>();
  readonly #keys = new Map<string, KeyValue>();
  /** For each revision, the index of its first event. */
  readonly #starts: number[] = [0, 0];

  /**
   * Records the changes of a revision in the order of its operations. Revisions may come in any
   * order.
   */
  wrote(revision: number, changes: readonly Change[]): void {
    if (revision <= this.complete || this.#later.has(revision)) {
      throw new Error(`two writes have revision ${revision}`);
    }
    this.#later.set(revision, changes);
    for (;;) {
      const next = this.complete + 1;
      const known = this.#later.get(next);
      if (known === undefined) return;
      this.#later.delete(next);
      this.complete = next;
      this.#starts[next] = this.events.length;
      for (const change of known) this.#apply(next, change);
      if (this.#starts[next] === this.events.length && !this.placeholders.has(next))
        throw new Error(`${next} changed nothing`);
    }
  }

  /** Revisions up to `last` whose changes are not known. */
  unknown(last: number): number[] {
    const found: number[] = [];
    for (let revision = this.complete + 1; revision <= last; revision += 1) {
      if (!this.#later.has(revision)) found.push(revision);
    }
    return found;
  }

  /** The highest revision that is known. */
  get newest(): number {
    return Math.max(this.complete, ...this.#later.keys());
  }

  /** Index of the first event at or after a revision. */
  startOf(revision: number): number {
    return revision > this.complete ? this.events.length : this.#starts[Math.max(revision, 1)]!;
  }

  #apply(revision: number, change: Change): void {
    if ("value" in change) {
      const before = this.#keys.get(change.key);
      const now = {
        key: bytesOf(change.key),
        value: bytesOf(change.value),
        createRevision: before?.createRevision ?? revision,
        modRevision: revision,
        version: (before?.version ?? 0) + 1,
        lease: 0n,
      };
      this.#keys.set(change.key, now);
      this.#add(revision, change.key, { type: 0, kv: now, prevKv: before });
      return;
    }
    const { key, end } = change;
    const gone = end === null ? [key] : [...this.#keys.keys()].filter((k) => k >= key && k < end);
    for (const each of gone.toSorted()) {
      const before = this.#keys.get(each);
      if (before === undefined) continue;
      this.#keys.delete(each);
      const kv = { ...before, value: bytesOf(""), createRevision: 0, version: 0 };
      this.#add(revision, each, {
        type: 1,
        kv: { ...kv, modRevision: revision },
        prevKv: before,
      });
    }
  }

  #add(revision: number, key: string, event: Event): void {
    const hash = hashEvent(event);
    const prevHash = hashKeyValue(event.prevKv);
    this.events.push({ revision, key, isDelete: event.type === 1, hash, prevHash });
  }
}

/** Hash of an event's type and the new state of its key. */
export function hashEvent({ type, kv }: Event): number {
  return Math.imul(hashKeyValue(kv) + type, 0x9e3779b1);
}

/** Hash of all fields that a write sets; 0 when there is no key. */
export function hashKeyValue(kv: KeyValue | undefined): number {
  if (kv === undefined) return 0;
  let hash = hashBytes(hashBytes(0x811c9dc5, kv.key), kv.value);
  for (const number of [kv.createRevision, kv.modRevision, kv.version]) {
    hash = Math.imul(hash ^ number, 0x01000193) ^ (hash >>> 15);
  }
  return hash | 1;
}

function hashBytes(from: number, bytes: Uint8Array): number {
  let hash = from ^ bytes.length;
  for (const byte of bytes) hash = Math.imul(hash ^ byte, 0x01000193);
  return hash;
}
