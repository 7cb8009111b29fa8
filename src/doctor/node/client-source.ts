// The survey's way to a member through the client library.

import { setTimeout as sleep } from "node:timers/promises";
import { byteBuffer, byteText } from "../../base/text.ts";
import { type Client, EtcdError, type KeyValue, ops } from "../../client/index.ts";
import type { KeyRange } from "../../remote-store/store.ts";
import { ALL_KEYS, type Change, onlyKey, type Source, type Version } from "../space/source.ts";

/** Only a progress report ends a watch whose last revisions have no event for it. */
const PROGRESS_INTERVAL_MS = 250;
/** Room for the largest watch that a survey makes on purpose. */
const BATCH_BYTES_MAX = 80 * 2 ** 20;

type Stored = Pick<KeyValue, "key" | "value" | "createRevision" | "modRevision" | "version">;

function versionOf({ key, value, createRevision, modRevision, version }: Stored): Version {
  const bytes = key.length + value.length;
  return { key: byteText(key), bytes, createRevision, modRevision, version };
}

/** The change that has stored `kv`. */
export function changeOf(kv: Stored): Change {
  return Object.assign(versionOf(kv), { value: () => byteText(kv.value) });
}

/** In the API, a zero byte stands for the start and for the end of the key space. */
function selectorOf({ start, end }: KeyRange) {
  const key = byteBuffer(start || "\0");
  // A permission for one key does not cover the range that has only this key.
  if (end === `${start}\0`) return { key, selector: {} };
  return { key, selector: { rangeEnd: byteBuffer(end || "\0") } };
}

/** `timeoutMs` is for each request. Reads that are `serializable` need a client of one member. */
export function clientSource(
  client: Pick<Client, "kv" | "watch">,
  options: { readonly timeoutMs: number; readonly serializable: boolean },
): Source {
  const { timeoutMs, serializable } = options;
  const read = async (keys: KeyRange, revision: number, limit: number, keysOnly: boolean) => {
    const { key, selector } = selectorOf(keys);
    const request = { ...selector, ...options, revision, limit, keysOnly, countOnly: limit === 0 };
    const { kvs, count, header } = await client.kv.range(key, request);
    return { versions: kvs.map(versionOf), count, revision: header.revision };
  };
  return {
    range: (keys, revision, limit) => read(keys, revision, limit, false),
    list: (keys, revision, limit) => read(keys, revision, limit, true),
    async get(keys, revision) {
      const gets = keys.map((key) => ops.get(byteBuffer(key), { revision, serializable }));
      const { responses } = await client.kv
        .txn()
        .then(...gets)
        .commit({ timeoutMs });
      return responses
        .flatMap((each) => (each.kind === "range" ? each.result.kvs : []))
        .map(versionOf);
    },
    async watch(keys, startRevision, signal, onChanges) {
      const { key, selector } = selectorOf(keys);
      const batches = client.watch(key, {
        ...selector,
        startRevision,
        signal,
        ...(startRevision > 0 && { progressIntervalMs: PROGRESS_INTERVAL_MS }),
        maxBatchBytes: BATCH_BYTES_MAX,
      });
      for await (const { events, revision } of batches) {
        const changes = events.map(({ kv }) => changeOf(kv));
        onChanges(changes, revision);
      }
    },
    nowMs: () => performance.now(),
    sleep,
  };
}

/** The keys that `user` may read. Rejects with EtcdError if there are none. */
export async function readableRanges(
  { kv, auth }: Client,
  user: string | undefined,
  timeoutMs: number,
): Promise<KeyRange[]> {
  // A member checks the permission before the revision, so it counts no keys for this request.
  const revision = Number.MAX_SAFE_INTEGER;
  const probe = { prefix: true, countOnly: true, serializable: true, revision, timeoutMs };
  const refusal = await kv.range("", probe).catch((error: unknown) => {
    if (error instanceof EtcdError) return error;
    throw error;
  });
  if (!(refusal instanceof EtcdError) || refusal.code !== "PermissionDenied") return [ALL_KEYS];
  const ranges: KeyRange[] = [];
  for (const role of user === undefined ? [] : (await auth.userGet(user, { timeoutMs })).roles) {
    for (const { type, key, rangeEnd } of (await auth.roleGet(role, { timeoutMs })).permissions) {
      const start = byteText(key);
      const end = byteText(rangeEnd);
      if (type === "write") continue;
      ranges.push(end === "" ? onlyKey(start) : { start, end: end === "\0" ? "" : end });
    }
  }
  if (ranges.length === 0) throw refusal;
  return ranges;
}
