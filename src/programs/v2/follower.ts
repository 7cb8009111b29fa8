// Follows the tree with one v3 watch, and feeds the history and the expirer.

import { type Client, EtcdError, type WatchEvent } from "../../client/index.ts";
import { WatchCompactedError } from "../../client/index.ts";
import { RETRY_MS } from "../../platform/sched/retry.ts";
import { pause } from "../common/pause.ts";
import { isErrorNamed } from "../../wire/grpc/error-names.ts";
import type { Expirer } from "./expirer.ts";
import type { EventHistory } from "./history.ts";
import { decodeNode, parentOf, REMOVAL_KEY, RESERVED_PREFIX, ROOT, textOf } from "./layout.ts";
import { hasCode, Snapshot } from "./snapshot.ts";

/**
 * A new server fills its history from this many revisions. They include those of v3 clients, so
 * there are more than the history has events.
 */
const REPLAY_REVISIONS = 10_000;
/** Time limit of one page of the scan. */
const PAGE_TIMEOUT_MS = 10_000;
const NO_PATHS: ReadonlySet<string> = new Set();

export interface FollowerOptions {
  /** May read the whole reserved prefix. */
  readonly client: Client;
  readonly history: EventHistory;
  readonly expirer: Expirer;
  /** One removal can cause a batch of events that is as large as the whole tree. */
  readonly maxBatchBytes: number;
  readonly signal: AbortSignal;
  readonly onError: (error: Error) => void;
}

/** Runs until `signal` aborts. After a compaction or an error, it scans the tree again. */
export class TreeFollower {
  readonly #options: FollowerOptions;
  /** The next revision that the history needs; 0 before the first scan; Infinity to skip ahead. */
  #next = 0;
  #compactRevision = 0;
  #settled = Promise.withResolvers<void>();
  #error: Error | null = null;

  constructor(options: FollowerOptions) {
    this.#options = options;
    void this.#run();
  }

  /** Resolves with null if the follower works, or else with the error that stops it. */
  async problem(): Promise<Error | null> {
    await this.#settled.promise;
    return this.#error;
  }

  async #run(): Promise<void> {
    const { signal, onError } = this.#options;
    while (!signal.aborted) {
      try {
        await this.#watch(await this.#scan()).catch((error: unknown) => this.#skipLarge(error));
      } catch (thrown) {
        const error = thrown as Error;
        if (error instanceof WatchCompactedError) this.#compactRevision = error.compactRevision;
        if (signal.aborted || hasCode(error, "Compacted")) continue;
        // A revision that hits a bug would hit it again.
        if (!(error instanceof EtcdError)) this.#next = Infinity;
        this.#error = error;
        this.#settled.resolve();
        onError(error);
        await pause(RETRY_MS.stream, signal);
      }
    }
    this.#options.expirer.clear();
  }

  /**
   * Passes over events that are too large to receive. The history begins anew after them, and the
   * next scan brings the expirer up to date. @throws any other `error`.
   */
  #skipLarge(error: unknown): void {
    if (!(error instanceof Error && isErrorNamed(error, "MessageTooLarge"))) throw error;
    this.#next = Infinity;
    this.#options.onError(error);
  }

  /** Gives the expirer all nodes. Returns the revision of that state. */
  async #scan(): Promise<number> {
    const { client, expirer, signal } = this.#options;
    const options = { signal, timeoutMs: PAGE_TIMEOUT_MS };
    const snapshot = new Snapshot({ client, options }, Infinity);
    expirer.clear();
    for await (const node of snapshot.descendants(ROOT, () => true))
      expirer.update(node.path, node);
    return snapshot.header.revision;
  }

  async #watch(scanned: number): Promise<void> {
    const { client, history, signal, maxBatchBytes } = this.#options;
    // The events of the compacted revision itself have no previous values.
    const wanted = this.#next || scanned - REPLAY_REVISIONS;
    const startRevision = Math.min(Math.max(wanted, this.#compactRevision + 1), scanned + 1);
    if (startRevision !== this.#next) history.reset(startRevision);
    this.#next = startRevision;
    const options = { prefix: true, prevKv: true, createdNotify: true, startRevision, signal };
    await this.#checkAvailable(startRevision);
    for await (const batch of client.watch(RESERVED_PREFIX, { ...options, maxBatchBytes })) {
      this.#error = null;
      this.#settled.resolve();
      for (const [index, events] of Map.groupBy(batch.events, ({ kv }) => kv.modRevision)) {
        this.#apply(index, events, index > scanned);
        this.#next = index + 1;
      }
    }
  }

  /** Keeps watchers out of a history that a compacted start revision is about to reset. */
  async #checkAvailable(startRevision: number): Promise<void> {
    const { client, signal } = this.#options;
    const options = {
      revision: Math.max(startRevision - 1, 1),
      signal,
      timeoutMs: PAGE_TIMEOUT_MS,
    };
    try {
      await client.kv.range(REMOVAL_KEY, options);
    } catch (error) {
      if (!hasCode(error, "Compacted")) throw error;
      // Only a watch reports the compacted revision.
      const old = { startRevision: options.revision, signal };
      for await (const _ of client.watch(REMOVAL_KEY, old)) break;
      throw error;
    }
  }

  /** Turns the v3 events of one revision into v2 events. */
  #apply(index: number, events: readonly WatchEvent[], isNew: boolean): void {
    const { history, expirer } = this.#options;
    if (events.some(({ kv, prevKv }) => prevKv === undefined && kv.version !== 1)) {
      throw new WatchCompactedError(index);
    }
    const marker = events.find(({ kv }) => textOf(kv.key) === REMOVAL_KEY)?.kv.value;
    const named = marker === undefined ? "" : textOf(marker);
    const removal = named === "expire" || named === "compareAndDelete" ? named : "delete";
    const changes = events.flatMap(({ type, kv, prevKv }) => {
      const node = type === "put" ? decodeNode(kv) : null;
      const previous = prevKv === undefined ? null : decodeNode(prevKv);
      const path = (node ?? previous)?.path ?? ROOT;
      return path === ROOT ? [] : [{ index, path, node, previous }];
    });
    const removed = new Set(changes.filter(({ node }) => node === null).map(({ path }) => path));
    for (const change of changes) {
      const { path, node } = change;
      if (isNew) expirer.update(path, node);
      if (node !== null) {
        if (node.action !== null) history.add({ ...change, action: node.action }, NO_PATHS);
      } else if (!removed.has(parentOf(path))) history.add({ ...change, action: removal }, removed);
    }
  }
}
