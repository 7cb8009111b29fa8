/** Keys and leases. */
import type { Kv } from "../../../src/remote-store/store.ts";
import { type ByteString, type KeyRange, singleKey } from "../lib/bytes.ts";
import { call } from "./gateway.ts";

/** A key as the gateway sends it. */
export interface WireKv {
  readonly key: string;
  readonly value?: string;
  readonly create_revision?: string;
  readonly mod_revision?: string;
  readonly version?: string;
  readonly lease?: string;
}

export type { Kv };

export interface RangeResult {
  readonly kvs: readonly Kv[];
  /** The number of keys in the whole range, whatever the limit. */
  readonly count: number;
  readonly revision: number;
}

export interface RangeOptions {
  readonly limit?: number;
  /** 0 is the newest. */
  readonly revision?: number;
  readonly keys_only?: boolean;
  readonly count_only?: boolean;
}

export function decodeKv(wire: WireKv): Kv {
  return {
    key: atob(wire.key),
    value: atob(wire.value ?? ""),
    createRevision: Number(wire.create_revision ?? 0),
    modRevision: Number(wire.mod_revision ?? 0),
    version: Number(wire.version ?? 0),
    lease: wire.lease ?? null,
  };
}

/** In the API, a zero byte stands for the start and for the end of the key space. */
export function wireRange({ start, end }: KeyRange): { key: string; range_end?: string } {
  if (start !== "" && end === `${start}\0`) return { key: btoa(start) };
  return { key: btoa(start || "\0"), range_end: btoa(end || "\0") };
}

/** Serializable, so that keys can be browsed without a quorum. Writes compare revisions anyway. */
export async function range(keys: KeyRange, options: RangeOptions = {}): Promise<RangeResult> {
  const request = { ...wireRange(keys), ...options, serializable: true };
  const {
    kvs = [],
    count,
    header,
  } = await call<{ kvs?: WireKv[]; count?: string }>("kv/range", request);
  const revision = options.revision || Number(header.revision);
  return { kvs: kvs.map(decodeKv), count: Number(count ?? 0), revision };
}

export async function get(key: ByteString, revision = 0): Promise<Kv | null> {
  return (await range(singleKey(key), { revision })).kvs[0] ?? null;
}

/** The key was changed by another client. `current` is null if it was deleted. */
export interface Conflict {
  readonly current: Kv | null;
}

/**
 * Writes `value` if the key is still as in `base`, where null means absent. The key keeps its
 * lease. Returns null on success.
 */
export async function compareAndSwap(
  key: ByteString,
  base: Kv | null,
  value: ByteString,
): Promise<Conflict | null> {
  const target = { key: btoa(key) };
  const put = { ...target, value: btoa(value), ignore_lease: (base?.lease ?? null) !== null };
  type Result = { succeeded?: boolean; responses: [{ response_range: { kvs?: WireKv[] } }] };
  const { succeeded, responses } = await call<Result>("kv/txn", {
    compare: [{ ...target, target: "MOD", mod_revision: base?.modRevision ?? 0 }],
    success: [{ request_put: put }],
    failure: [{ request_range: target }],
  });
  if (succeeded === true) return null;
  const [current] = responses[0].response_range.kvs ?? [];
  return { current: current === undefined ? null : decodeKv(current) };
}

/** Deletes the range, unless one of its keys was written after `revision`. */
export async function deleteUnchanged(keys: KeyRange, revision: number): Promise<boolean> {
  const { succeeded = false } = await call<{ succeeded?: boolean }>("kv/txn", {
    compare: [{ ...wireRange(keys), target: "MOD", result: "LESS", mod_revision: revision + 1 }],
    success: [{ request_delete_range: wireRange(keys) }],
  });
  return succeeded;
}

export interface Lease {
  /** Decimal. */
  readonly id: string;
  /** Seconds left; -1 if it has expired. */
  readonly ttl: number;
  /** When `ttl` was asked for, by `performance.now()`. */
  readonly readMs: number;
  readonly grantedTtl: number;
  readonly keys: readonly ByteString[];
}

/** In ascending order. The member's order is by expiry, which changes with each renewal. */
export async function leaseIds(): Promise<string[]> {
  const { leases = [] } = await call<{ leases?: { ID: string }[] }>("lease/leases");
  return leases.map(({ ID }) => ID).sort((a, b) => a.length - b.length || (a < b ? -1 : 1));
}

export async function lease(id: string, withKeys = true): Promise<Lease> {
  type Result = { TTL?: string; grantedTTL?: string; keys?: string[] };
  const readMs = performance.now();
  const result = await call<Result>("lease/timetolive", { ID: id, keys: withKeys });
  const keys = (result.keys ?? []).map((key) => atob(key)).sort();
  return {
    id,
    readMs,
    ttl: Number(result.TTL ?? 0),
    grantedTtl: Number(result.grantedTTL ?? 0),
    keys,
  };
}
