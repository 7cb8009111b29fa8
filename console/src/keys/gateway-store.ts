/** The cluster as `src/programs/keyspace` sees it, which the console shares with skeinctl. */
import { scanPages } from "../../../src/programs/keyspace/scan.ts";
import type { Store, Write } from "../../../src/programs/keyspace/store.ts";
import { ApiError, call, Code, stream } from "../api/gateway.ts";
import { decodeKv, type Kv, lease, type WireKv, wireRange } from "../api/kv.ts";
import type { KeyRange } from "../lib/bytes.ts";

/** A browser cannot refuse a large response, and large values may follow small ones. */
const PAGE_VALUES_MAX = 500;

/** The keys at `revision`, in ascending order, one page at a time. */
export function scan(keys: KeyRange, revision: number, keysOnly = false): AsyncGenerator<Kv> {
  return scanPages<Kv>(async (last, limit) => {
    const { kvs = [], more = false } = await call<{ kvs?: WireKv[]; more?: boolean }>("kv/range", {
      ...wireRange(last ? { ...keys, start: `${last.key}\0` } : keys),
      revision,
      limit: keysOnly ? limit : Math.min(limit, PAGE_VALUES_MAX),
      keys_only: keysOnly,
    });
    return { kvs: kvs.map(decodeKv), more };
  });
}

/** Watches until `signal` aborts. Resolves with the oldest revision if the start is compacted. */
export async function watchFrom(
  ranges: readonly KeyRange[],
  options: { start_revision: number; filters?: readonly string[] },
  signal: AbortSignal,
  onEvents: (kvs: Kv[]) => void,
): Promise<number> {
  type Response = {
    canceled?: boolean;
    cancel_reason?: string;
    compact_revision?: string;
    events?: { kv: WireKv }[];
  };
  const requests = ranges.map((keys) => ({ create_request: { ...wireRange(keys), ...options } }));
  let oldest = 0;
  try {
    await stream<Response>("watch", requests, signal, (response) => {
      oldest = Number(response.compact_revision ?? 0);
      if (response.canceled) throw new Error(response.cancel_reason);
      onEvents((response.events ?? []).map(({ kv }) => decodeKv(kv)));
    });
  } catch (error) {
    if (oldest > 0) return oldest;
    throw error;
  }
  throw new ApiError(Code.network, "no response");
}

function operationOf({ key, past }: Write): object {
  if (past === undefined) return { request_delete_range: { key: btoa(key) } };
  return { request_put: { key: btoa(key), value: btoa(past.value), lease: past.lease ?? "0" } };
}

export const STORE: Store = {
  async revision(key) {
    return Number((await call("kv/range", { key: btoa(key), count_only: true })).header.revision);
  },
  scan,
  async watch(keys, revision, signal, onEvents) {
    await watchFrom([keys], { start_revision: revision }, signal, onEvents);
  },
  hasLease: async (id) => (await lease(id, false)).ttl >= 0,
  async txn(expected, writes) {
    type Result = { succeeded?: boolean; responses?: { response_range?: { kvs?: WireKv[] } }[] };
    const {
      succeeded = false,
      header,
      responses = [],
    } = await call<Result>("kv/txn", {
      compare: expected.map((each) => ({
        key: btoa(each.key),
        target: "MOD",
        mod_revision: each.modRevision,
      })),
      success: writes.map(operationOf),
      failure: writes.map(({ key }) => ({ request_range: { key: btoa(key), keys_only: true } })),
    });
    const found = responses.map((each) => Number(each.response_range?.kvs?.[0]?.mod_revision ?? 0));
    return { succeeded, revision: Number(header.revision), found };
  },
  statusOf: (error) => (error instanceof ApiError ? error.code : undefined),
};
