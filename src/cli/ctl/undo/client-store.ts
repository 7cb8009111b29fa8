import { setTimeout as sleep } from "node:timers/promises";
import { byteBuffer, byteText, rawBytes } from "../../../base/text.ts";
import {
  type Client,
  compare,
  EtcdError,
  ops,
  WatchCompactedError,
} from "../../../client/index.ts";
import type { KeyEvent, KeyRange, Kv, Store, Write } from "../../../remote-store/store.ts";
import { PAGE_BYTES } from "../explore/scan.ts";

/** A member ignores a progress request while the watch is behind, so the request is repeated. */
const PROGRESS_INTERVAL_MS = 20;
/**
 * Old releases of etcd answer a progress request before the watcher has caught up, within 100 ms.
 */
const HISTORY_PROGRESS_INTERVAL_MS = 300;

/** A key as the client or a database returns it. */
interface RawKv extends Pick<Kv, "createRevision" | "modRevision" | "version"> {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly lease: bigint;
}

/** Copies a key into byte strings. */
export function kvOf({ key, value, createRevision, modRevision, version, lease }: RawKv): Kv {
  const id = lease === 0n ? null : String(lease);
  return {
    key: byteText(key),
    value: byteText(value),
    createRevision,
    modRevision,
    version,
    lease: id,
  };
}

/** In the API, a zero byte stands for either end of the key space, and no end for a single key. */
export function wireRange({ start, end }: KeyRange): { key: Uint8Array; rangeEnd: Uint8Array } {
  const rangeEnd = end === `${start}\0` ? "" : end || "\0";
  return { key: rawBytes(start || "\0"), rangeEnd: rawBytes(rangeEnd) };
}

function operationOf({ key, past }: Write) {
  if (past === undefined) return ops.delete(byteBuffer(key));
  return ops.put(byteBuffer(key), byteBuffer(past.value), { lease: BigInt(past.lease ?? 0) });
}

/** See `Store.history`. Only a progress notification shows that no more events will come. */
async function replay(
  client: Client,
  keys: KeyRange,
  first: number,
  last: number,
  onEvent: (event: KeyEvent) => void,
): Promise<number> {
  if (first > last) return first;
  const { key, rangeEnd } = wireRange(keys);
  const timer = setInterval(() => client.requestWatchProgress(), HISTORY_PROGRESS_INTERVAL_MS);
  let since: number;
  try {
    for await (const { events, revision } of client.watch(key, {
      rangeEnd,
      startRevision: first,
      requireProgress: true,
    })) {
      for (const {
        type,
        kv: { key: changed, modRevision },
      } of events) {
        if (modRevision > last) break;
        onEvent({ key: byteText(changed), modRevision, isDeletion: type === "delete" });
      }
      if (revision >= last) break;
    }
    return first;
  } catch (error) {
    if (!(error instanceof WatchCompactedError)) throw error;
    since = error.compactRevision + 1;
  } finally {
    clearInterval(timer);
  }
  return replay(client, keys, since, last, onEvent);
}

/** The cluster of `client`. `timeoutMs` applies to each request. Its errors are EtcdErrors. */
export function clientStore(client: Client, timeoutMs: number): Store {
  const { kv, lease } = client;
  let watchedRevision = 0;
  return {
    async revision(key) {
      return (await kv.range(rawBytes(key), { countOnly: true, timeoutMs })).header.revision;
    },
    async *scan(keys, revision) {
      const { key, rangeEnd } = wireRange(keys);
      const options = { rangeEnd, revision, pageBytes: PAGE_BYTES, timeoutMs };
      for await (const each of kv.scan(key, options)) yield kvOf(each);
    },
    async watch(keys, startRevision, signal, onEvents) {
      const { key, rangeEnd } = wireRange(keys);
      for await (const batch of client.watch(key, { rangeEnd, startRevision, signal })) {
        onEvents(batch.events.map((event) => kvOf(event.kv)));
        watchedRevision = batch.revision;
      }
    },
    async syncWatch(revision) {
      for (let ms = 0; watchedRevision < revision && ms < timeoutMs; ms += PROGRESS_INTERVAL_MS) {
        client.requestWatchProgress();
        await sleep(PROGRESS_INTERVAL_MS);
      }
    },
    history: (...args) => replay(client, ...args),
    hasLease: async (id) => (await lease.timeToLive(BigInt(id), { timeoutMs })).ttl >= 0,
    async txn(expected, writes) {
      const parts = {
        compare: expected.map((each) =>
          compare.modRevision(byteBuffer(each.key), "=", each.modRevision),
        ),
        success: writes.map(operationOf),
        failure: writes.map(({ key }) => ops.get(byteBuffer(key), { keysOnly: true })),
      };
      const { succeeded, header, responses } = await kv.runTxn(parts, { timeoutMs });
      const found = responses.flatMap((each) =>
        each.kind === "range" ? [each.result.kvs[0]?.modRevision ?? 0] : [],
      );
      return { succeeded, revision: header.revision, found };
    },
    async put(key, { value, lease: id }) {
      const options = { lease: BigInt(id ?? 0), timeoutMs };
      return (await kv.put(byteBuffer(key), byteBuffer(value), options)).header.revision;
    },
    probe(key, padding) {
      const condition = compare.value(byteBuffer(key), "=", byteBuffer(padding));
      return kv.runTxn({ compare: [condition], success: [ops.txn({})] }, { timeoutMs });
    },
    statusOf: (error) => (error instanceof EtcdError ? error.grpcCode : undefined),
  };
}
