/** Read, then watch from the next revision: the mechanism below every recipe that waits. */
import { ATTEMPT_MS, retry } from "../concurrency/retry.ts";
import { type ReadPoint, readPoint, watchAfter } from "../concurrency/watch-after.ts";
import type { CallOptions } from "../transport/channel.ts";
import { within } from "../transport/within.ts";
import type { KeyValue } from "../types.ts";
import type { ClientView } from "../view.ts";
import type { WatchBatch, WatchEvent } from "../watch.ts";
import { checkLimitOptions, checkCallOptions } from "../transport/options.ts";

/**
 * A recipe reads again after `ATTEMPT_MS` of silence. Progress requests keep a healthy, idle watch
 * below that.
 */
const PROGRESS_INTERVAL_MS = ATTEMPT_MS / 2;
/** The progress interval of a watch that `Freshness` monitors, in ms. */
export const MONITORED_PROGRESS_MS = 2000;
/** The most time for reading a whole prefix. The client moves a read away from a hung member. */
const READ_MS_MAX = 64 * ATTEMPT_MS;

/** What is known about the keys under a prefix at one revision. */
export interface Snapshot<T> {
  readonly state: T;
  readonly revision: number;
  /** When `timedRead` began to read this state, in monotonic ms. Absent after a watch's batch. */
  readonly askedAtMs?: number;
  /** True if only the revision has advanced. */
  readonly isProgress?: boolean;
}

/** How to read the state of a prefix, and keep it up to date. */
export interface Source<T> {
  readonly prefix: string;
  read(options: CallOptions): Promise<Snapshot<T>>;
  /** Changes `state` in place. Returns false if the state has to be read again instead. */
  apply(state: T, event: WatchEvent): boolean;
}

/** Keys by their text after the prefix. */
export type Keys = Map<string, KeyValue>;

/** A source of all keys and values under `prefix`. */
export function keysUnder(client: ClientView, prefix: string): Source<Keys> {
  const nameOf = (kv: KeyValue): string => kv.keyText().slice(prefix.length);
  return {
    prefix,
    async read(options) {
      checkCallOptions(options);
      const { header, kvs } = await client.kv.range(prefix, { ...options, prefix: true });
      return { state: new Map(kvs.map((kv) => [nameOf(kv), kv])), revision: header.revision };
    },
    apply(keys, { type, kv }) {
      if (type === "put") keys.set(nameOf(kv), kv);
      else keys.delete(nameOf(kv));
      return true;
    },
  };
}

/** Reads a source, and notes when the read began. */
export async function timedRead<T>(
  { platform }: ClientView,
  source: Source<T>,
  options: CallOptions,
): Promise<Snapshot<T>> {
  const askedAtMs = platform.monotonicMs();
  return { ...(await source.read(options)), askedAtMs };
}

/**
 * Yields the state now and after each change, and outlasts outages, compactions and restores. It
 * continues from `first`, a read that has just ended, if that is given.
 * A yielded state is valid until the next is requested. Throws
 * EtcdError when `signal` aborts, the client closes, or the server refuses access.
 *
 * With `isMonitored` it also yields progress reports, and leaves it to the caller to end a silent
 * watch. An idle etcd sends no reports, and a large prefix must not be read again for that.
 *
 * Invariant: every yielded state existed at its revision; no transaction is seen in part.
 */
export async function* follow<T>(
  client: ClientView,
  source: Source<T>,
  signal: AbortSignal,
  first?: Snapshot<T>,
  isMonitored = false,
): AsyncGenerator<Snapshot<T>, never, undefined> {
  const { platform } = client;
  const read = (): Promise<Snapshot<T>> =>
    within({ platform, signal }, (own) =>
      retry(
        platform,
        own,
        (attempt) => timedRead(client, source, { signal: attempt }),
        READ_MS_MAX,
      ),
    );
  for (let snapshot = first ?? (await read()); ; snapshot = await read()) {
    const point = readPoint(client, snapshot.revision);
    yield snapshot;
    const { state } = snapshot;
    const batches = batchesAfter(client, source.prefix, point, signal, isMonitored);
    for await (const { events, revision } of batches) {
      if (!events.every((event) => source.apply(state, event))) break;
      const isProgress = events.length === 0;
      if (isMonitored || !isProgress) yield { state, revision, isProgress };
    }
  }
}

/**
 * Yields the events under `prefix` after a read, in batches that are never empty. Ends when the
 * history cannot be continued, so that the caller reads again.
 */
export async function* changes(
  client: ClientView,
  prefix: string,
  read: ReadPoint,
  signal: AbortSignal,
): AsyncGenerator<readonly WatchEvent[], void, undefined> {
  for await (const { events } of batchesAfter(client, prefix, read, signal, false)) {
    if (events.length > 0) yield events;
  }
}

/** Like `changes`, but with the revision of each batch, and with empty batches for progress. */
async function* batchesAfter(
  client: ClientView,
  prefix: string,
  read: ReadPoint,
  signal: AbortSignal,
  isMonitored: boolean,
): AsyncGenerator<Pick<WatchBatch, "events" | "revision">, void, undefined> {
  const progressIntervalMs = isMonitored ? MONITORED_PROGRESS_MS : PROGRESS_INTERVAL_MS;
  const options = { prefix: true, progressIntervalMs, signal };
  const onIdle = isMonitored ? (): void => {} : undefined;
  let seen = read.revision;
  for await (const batch of watchAfter(client, prefix, read, options, onIdle)) {
    // The member lags, or the cluster was restored from an older backup.
    if (batch.events.length === 0 && batch.header.revision < seen) return;
    seen = Math.max(seen, batch.revision);
    yield { events: batch.events, revision: seen };
  }
}

/**
 * `follow` for a user's loop: yields `view` of the state whenever its JSON form changes, and ends
 * quietly when the client closes. `options.timeoutMs` limits only the first read.
 */
export async function* followChanges<T, V>(
  client: ClientView,
  source: Source<T>,
  view: (state: T) => V,
  options: CallOptions,
): AsyncGenerator<V, void, undefined> {
  let last: string | undefined;
  try {
    const first = await source.read(checkLimitOptions(options));
    for await (const { state } of follow(client, source, options.signal ?? client.closed, first)) {
      const value = view(state);
      const text = JSON.stringify(value);
      if (text !== last) yield value;
      last = text;
    }
  } catch (error) {
    if (!client.closed.aborted) throw error;
  }
}
