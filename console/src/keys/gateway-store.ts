/** The cluster as undo and import see it. The console shares their code with skeinctl. */
import { scanPages } from "../../../src/remote-store/scan.ts";
import type { Contents, KeyEvent, Store, Write } from "../../../src/remote-store/store.ts";
import { ApiError, call, Code, hasCode } from "../api/gateway.ts";
import { decodeKv, type Kv, lease, type WireKv, wireRange } from "../api/kv.ts";
import { watch, type WatchEvent } from "../api/watch.ts";
import type { ByteString, KeyRange } from "../lib/bytes.ts";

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

function putOf(key: ByteString, { value, lease: id }: Contents): object {
  return { key: btoa(key), value: btoa(value), lease: id ?? "0" };
}

function operationOf({ key, past }: Write): object {
  if (past === undefined) return { request_delete_range: { key: btoa(key) } };
  return { request_put: putOf(key, past) };
}

/** See `Store.history`. The watch ends at its first event from `last` on. */
async function history(
  keys: KeyRange,
  first: number,
  last: number,
  onEvent: (event: KeyEvent) => void,
): Promise<number> {
  if (first > last) return first;
  const stop = new AbortController();
  const next = new Map([[keys.start, first]]);
  const onEvents = (events: readonly WatchEvent[]): void => {
    for (const { type, kv } of events) {
      const { key, modRevision } = decodeKv(kv);
      if (modRevision <= last) onEvent({ key, modRevision, isDeletion: type === "DELETE" });
      if (modRevision >= last) stop.abort();
    }
  };
  try {
    await watch([keys], next, stop.signal, onEvents);
  } catch (error) {
    if (hasCode(error, Code.range)) return history(keys, next.get(keys.start)! + 1, last, onEvent);
    if (!stop.signal.aborted) throw error;
  }
  if (!stop.signal.aborted) throw new ApiError(Code.network, "the watch has ended");
  return first;
}

export const STORE: Store = {
  async revision(key) {
    return Number((await call("kv/range", { key: btoa(key), count_only: true })).header.revision);
  },
  scan,
  watch: (keys, revision, signal, onEvents) =>
    watch([keys], new Map([[keys.start, revision]]), signal, (events) =>
      onEvents(events.map(({ kv }) => decodeKv(kv))),
    ),
  history,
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
  put: async (key, contents) =>
    Number((await call("kv/put", putOf(key, contents))).header.revision),
  probe: (key, padding) =>
    call("kv/txn", {
      compare: [{ key: btoa(key), target: "VALUE", value: btoa(padding) }],
      success: [{ request_txn: {} }],
    }),
  statusOf: (error) => (error instanceof ApiError ? error.code : undefined),
};
