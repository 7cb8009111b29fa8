import type { ByteSpan } from "../../../../src/base/span.ts";
import { decodeKeyValue, type KeyValue } from "../../../../src/proto/gen/mvccpb.ts";

/** The state of a key, as clients see it. */
export interface Key {
  readonly value: string | null;
  readonly lease: bigint;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
}

/** All keys at a revision, by name. */
export type Keys = ReadonlyMap<string, Key>;

/** A key that was written or deleted. */
export interface Change {
  readonly key: string;
  /** The new value; null for a deletion. */
  readonly value: string | null;
  readonly lease: bigint;
}

const decoder = new TextDecoder();
export const text = (bytes: Uint8Array): string => decoder.decode(bytes);

/** Applies a change of this revision to `keys`. */
export function applyChange(keys: Map<string, Key>, revision: number, change: Change): void {
  const { key, value, lease } = change;
  const before = keys.get(key);
  if (value === null) keys.delete(key);
  else {
    const createRevision = before?.createRevision ?? revision;
    const version = (before?.version ?? 0) + 1;
    keys.set(key, { value, lease, createRevision, modRevision: revision, version });
  }
}

/** Decodes a change from a member's store. */
export function changeIn({ bytes, start, end }: ByteSpan, kind: "put" | "tombstone"): Change {
  const { key, value, lease } = decodeKeyValue(bytes, start, end);
  return { key: text(key), value: kind === "put" ? text(value) : null, lease };
}

/** True when a range over [from, end) was answered with exactly the keys in `keys`. */
export function isRange(
  kvs: readonly KeyValue[],
  keys: Keys,
  [from, end]: readonly [string, string],
): boolean {
  const names = [...keys.keys()].filter((key) => key >= from && key < end).toSorted();
  return (
    names.length === kvs.length &&
    kvs.every(({ key, value, ...kv }, at) => {
      const name = names[at]!;
      const known = keys.get(name)!;
      return (
        text(key) === name &&
        text(value) === known.value &&
        kv.lease === known.lease &&
        kv.createRevision === known.createRevision &&
        kv.modRevision === known.modRevision &&
        kv.version === known.version
      );
    })
  );
}
