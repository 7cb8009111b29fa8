// Reads all records once, and then applies the events of a watch to them.

import { randomUUID } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import { byteBuffer } from "../../../base/text.ts";
import type { Client, WatchEvent } from "../../../client/index.ts";
import { FollowError, HistoryError, RESTORED } from "../../common/follow/failure.ts";
import { PrefixFollower } from "../../common/follow/follower.ts";
import { type CallLimits, FollowLink } from "../../common/follow/link.ts";
import { SortedMap } from "./sorted-map.ts";
import { ConsulState, decodeEntry, type Stored } from "./state.ts";
import { clusterKey, HISTORY_MARK, FLOOR, HANDOVER, type Prefixes, relativeKey } from "./tables.ts";

/** The time limit of a call to the cluster. It is etcd's, and also Consul's wait for a leader. */
export const CALL_TIMEOUT_MS = 7000;
/** A page of this many records is decoded in some ten milliseconds. */
const PAGE_KEYS = 1000;

export interface FollowOptions {
  /** May read and write both prefixes. */
  readonly client: Client;
  readonly prefixes: Prefixes;
  /** The name of this agent's node. */
  readonly node: string;
  /** The monotonic clock of sessions, lock delays and checks. */
  readonly nowMs: () => number;
  /** The memory for the state. */
  readonly bytesMax: number;
}

/** The effect of one batch of events. */
export interface StateChange {
  /** The entries that were removed, replaced or written. */
  readonly entries: readonly Stored[];
  /** Null if every record may have changed. */
  readonly topics: SortedMap<true> | null;
}

/** Writes a new history mark, and returns its revision. A running agent then hands over. */
export async function markHistory({ client, prefixes }: FollowOptions): Promise<number> {
  const key = clusterKey(prefixes, HISTORY_MARK.dir);
  const value = JSON.stringify(randomUUID());
  return (await client.kv.put(key, value, { timeoutMs: CALL_TIMEOUT_MS })).header.revision;
}

/** Raises all indexes, and frees the memory for removed keys, at all agents. */
export async function raiseFloor({ client, prefixes }: FollowOptions): Promise<void> {
  await client.kv.put(clusterKey(prefixes, FLOOR.dir), '""', { timeoutMs: CALL_TIMEOUT_MS });
}

/** Follows one unbroken history of the cluster. After any gap, a new follower replaces it. */
export class StateFollower extends FollowLink {
  readonly state = new ConsulState();
  readonly #options: FollowOptions;
  readonly #follower: PrefixFollower;
  /** The program's own prefix, which serves all queries, and then that of the registry. */
  readonly #loaded: { readonly prefix: Buffer; readonly revision: number }[] = [];

  constructor(options: FollowOptions) {
    const { client } = options;
    super(client.platform);
    this.#options = options;
    const requestProgress = (): void => client.requestWatchProgress();
    this.#follower = new PrefixFollower({ link: this, store: client, requestProgress });
  }

  /** Reads all records. Shares unchanged entries with `previous`. @throws Error */
  async load(previous: ConsulState, serializable = false): Promise<void> {
    const { client, prefixes, nowMs } = this.#options;
    for (const text of [prefixes.own, prefixes.registry].filter(Boolean)) {
      const prefix = byteBuffer(text);
      const scan = client.kv.scan(prefix, {
        prefix: true,
        serializable,
        pageKeys: PAGE_KEYS,
        signal: this.signal,
        timeoutMs: CALL_TIMEOUT_MS,
      });
      for await (const kv of scan) {
        const key = relativeKey(prefixes, kv.key);
        if (key === null) continue;
        const known = previous.get(key);
        const entry = decodeEntry(key, kv, nowMs());
        const isSame = isDeepStrictEqual(known, { ...entry, seenMs: known?.seenMs });
        this.#set(key, isSame ? known : entry);
      }
      this.#loaded.push({ prefix, revision: scan.revision });
    }
    this.state.revision = this.#loaded[0].revision;
    for (const [at, entry] of this.state.under("").entries()) {
      this.state.touch(entry, entry.modRevision);
      if (at % PAGE_KEYS === 0) await this.nextIteration();
    }
  }

  /** Watches in the background until the link ends. Also reports batches without events. */
  watch(onBatch: (change: StateChange) => void): void {
    const { state } = this;
    for (const [at, { prefix, revision }] of this.#loaded.entries()) {
      this.#follower.watch({
        prefix,
        revision,
        options: { maxBatchBytes: this.#options.bytesMax },
        apply: (batch) => {
          const change = this.#apply(batch.events);
          if (at === 0) state.revision = Math.max(state.revision, batch.revision);
          onBatch(change);
        },
      });
    }
  }

  /** Waits until the state has all writes that are complete now. See `PrefixFollower.confirm`. */
  async confirm(): Promise<void> {
    const { client, prefixes } = this.#options;
    const { state } = this;
    const key = clusterKey(prefixes, HISTORY_MARK.dir);
    const read = (limits: CallLimits) => client.kv.range(key, limits);
    const { header, kvs } = await this.#follower.confirm(read);
    this.signal.throwIfAborted();
    // Behind a proxy, a restore closes no connection, and the revision may have caught up.
    const hasLaterMark = state.revisionOf(HISTORY_MARK.dir) > header.revision;
    const mark = JSON.stringify(state.get(HISTORY_MARK.dir)?.record ?? null);
    if (!hasLaterMark && kvs[0]?.text() !== mark) throw new HistoryError(RESTORED);
  }

  /** Applies all events or none, so that the state never shows a part of a transaction. */
  #apply(events: readonly WatchEvent[]): StateChange {
    const { state } = this;
    const { prefixes, nowMs } = this.#options;
    const keys = events.map(({ kv }) => relativeKey(prefixes, kv.key));
    const lost = keys.find(
      (key, at) => events[at].type === "delete" && (key === HISTORY_MARK.dir || key === FLOOR.dir),
    );
    if (lost) throw new HistoryError(`the record ${lost} was deleted`);
    const entries: Stored[] = [];
    const topics = new SortedMap<true>();
    for (const [at, { type, kv }] of events.entries()) {
      const key = keys[at];
      if (key === null) continue;
      const before = state.get(key);
      this.#set(key, type === "put" ? decodeEntry(key, kv, nowMs()) : undefined);
      if (key === HANDOVER.dir) state.addRemovals(state.get(HANDOVER.dir)?.record.Removals ?? []);
      for (const entry of [before, state.get(key)]) {
        if (entry === undefined) continue;
        entries.push(entry);
        for (const topic of state.touch(entry, kv.modRevision)) topics.set(topic, true);
      }
    }
    return { entries, topics };
  }

  #set(key: string, entry: Stored | undefined): void {
    this.state.set(key, entry);
    if (this.state.bytes <= this.#options.bytesMax || this.signal.aborted) return;
    const remedy = "raise --memory-limit, or delete keys with skeinctl";
    this.end(new FollowError(`the keys and services do not fit into memory; ${remedy}`));
  }
}
