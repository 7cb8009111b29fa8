import { crc32cUpdate } from "../../../src/base/crc32c.ts";
import {
  createKeyValue,
  encodeKeyValue,
  type KeyValue,
  sizeKeyValue,
} from "../../../src/proto/gen/mvccpb.ts";

/** The effect of one request: puts in order, or the deletion of a range of keys. */
export interface Request {
  readonly puts: readonly { readonly key: string; readonly value: string }[];
  /** From `start` (inclusive) to `end` (exclusive); null when nothing is deleted. */
  readonly range: { readonly start: string; readonly end: string } | null;
}

/** A change in the form in which etcd stores it. */
export interface StoredChange {
  readonly main: number;
  readonly sub: number;
  readonly key: string;
  /** The value; null for a deletion. */
  readonly value: string | null;
  readonly bytes: Uint8Array;
}

interface LiveKey {
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
}

/**
 * A simple model of the store, which keeps all changes and never compacts. As in etcd, revision 1
 * is that of the empty store.
 */
export class Model {
  /** The changes of each revision. There are none for 0 and 1. */
  readonly changes: StoredChange[][] = [[], []];
  /** The existing keys, in no order. */
  readonly live = new Map<string, LiveKey>();

  get revision(): number {
    return this.changes.length - 1;
  }

  /**
   * The keys that `request` would change, with their new values, in the order of their
   * sub-revisions.
   */
  effectOf(request: Request): { readonly key: string; readonly value: string | null }[] {
    const { puts, range } = request;
    if (range === null) return [...puts];
    return [...this.live.keys()]
      .filter((key) => key >= range.start && key < range.end)
      .toSorted()
      .map((key) => ({ key, value: null }));
  }

  /** Applies a request as the next revision. Returns false when it has no effect. */
  apply(request: Request): boolean {
    const effect = this.effectOf(request);
    if (effect.length === 0) return false;
    const main = this.changes.length;
    this.changes.push(effect.map(({ key, value }, sub) => this.#change(main, sub, key, value)));
    return true;
  }

  /**
   * HashKV at `revision` after a compaction at `compacted` (−1: none). It is computed from the
   * definition of the hash, not from a compacted store.
   */
  hash(revision: number, compacted: number): number {
    const kept = this.#keepSet(revision);
    const name = Buffer.from("key");
    let crc = crc32cUpdate(0, name, 0, name.length);
    for (const changes of this.changes.slice(0, revision + 1)) {
      for (const change of changes) {
        const { main, sub, bytes } = change;
        if (main <= compacted && kept.size > 0 && !kept.has(`${main}.${sub}`)) continue;
        if (main === compacted && change.value === null) continue;
        const key = revisionKey(change);
        crc = crc32cUpdate(crc, key, 0, key.length);
        crc = crc32cUpdate(crc, bytes, 0, bytes.length);
      }
    }
    return crc;
  }

  #change(main: number, sub: number, key: string, value: string | null): StoredChange {
    const kv = { ...createKeyValue(), key: Buffer.from(key) };
    if (value === null) {
      this.live.delete(key);
      return { main, sub, key, value, bytes: encoded(kv) };
    }
    const before = this.live.get(key);
    const now = {
      createRevision: before?.createRevision ?? main,
      modRevision: main,
      version: (before?.version ?? 0) + 1,
    };
    this.live.set(key, now);
    const bytes = encoded({ ...kv, ...now, value: Buffer.from(value) });
    return { main, sub, key, value, bytes };
  }

  /** For each key, the change that a read at `revision` would find. They are named `main.sub`. */
  #keepSet(revision: number): Set<string> {
    const newest = new Map<string, StoredChange>();
    for (const changes of this.changes.slice(0, revision + 1)) {
      for (const change of changes) newest.set(change.key, change);
    }
    const kept = [...newest.values()].filter(({ value }) => value !== null);
    return new Set(kept.map(({ main, sub }) => `${main}.${sub}`));
  }
}

/** Encodes into Node's pool of small buffers: memory of its own would cost more than the work. */
function encoded(kv: KeyValue): Uint8Array {
  const bytes = Buffer.allocUnsafe(sizeKeyValue(kv));
  encodeKeyValue(kv, bytes, 0);
  return bytes;
}

function revisionKey({ main, sub, value }: StoredChange): Uint8Array {
  const bytes = Buffer.allocUnsafe(value === null ? 18 : 17);
  bytes.writeBigUInt64BE(BigInt(main), 0);
  bytes[8] = "_".charCodeAt(0);
  bytes.writeBigUInt64BE(BigInt(sub), 9);
  if (value === null) bytes[17] = "t".charCodeAt(0);
  return bytes;
}
