// Follows the tree with one v3 watch, and feeds the history and the expirer.

import { byteText } from "../../base/text.ts";
import { type Client, EtcdError, type WatchEvent } from "../../client/index.ts";
import { WatchCompactedError } from "../../client/index.ts";
import type { Logger } from "../../platform/logger.ts";
import { isErrorNamed } from "../../wire/grpc/error-names.ts";
import { HistoryError, isBug } from "../common/follow/failure.ts";
import { PrefixFollower } from "../common/follow/follower.ts";
import { FollowLink } from "../common/follow/link.ts";
import { FollowLoop } from "../common/follow/loop.ts";
import type { Expirer } from "./expirer.ts";
import type { EventHistory } from "./history.ts";
import { decodeNode, parentOf, REMOVAL_KEY, RESERVED_PREFIX, ROOT } from "./layout.ts";
import { hasCode, Snapshot } from "./snapshot.ts";

/**
 * A new server fills its history from this many revisions. They include those of v3 clients, so
 * there are more than the history has events.
 */
const REPLAY_REVISIONS = 10_000;
/** Time limit of one page of the scan. */
const PAGE_TIMEOUT_MS = 10_000;
/** A watch that hangs, and a restore behind a proxy, are noticed after this time. */
const CONFIRM_MS = 2000;
const NO_PATHS: ReadonlySet<string> = new Set();

export interface FollowerOptions {
  /** May read the whole reserved prefix. */
  readonly client: Client;
  readonly history: EventHistory;
  readonly expirer: Expirer;
  /** One removal can cause a batch of events that is as large as the whole tree. */
  readonly maxBatchBytes: number;
  readonly signal: AbortSignal;
  /** Gets the bugs. */
  readonly logger: Logger;
  /** Gets all other errors. */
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
    const { client, logger, signal, expirer } = this.#options;
    const loop = new FollowLoop(client, logger);
    signal.addEventListener("abort", () => loop.stop());
    await loop.run({
      newLink: () => new FollowLink(client.platform),
      follow: async (link) => this.#watch(link, await this.#scan(link)),
      onFailure: (reason) => this.#onFailure(reason as Error),
    });
    expirer.clear();
    this.#settled.resolve();
  }

  #onFailure(error: Error): void {
    const { history, onError } = this.#options;
    if (error instanceof WatchCompactedError) this.#compactRevision = error.compactRevision;
    if (hasCode(error, "Compacted")) return;
    if (error instanceof HistoryError) {
      // The events may belong to another history, so they are read again from the cluster.
      history.reset(this.#next);
      this.#next = 0;
      this.#compactRevision = 0;
      // Requests wait for the next attempt, as they do at the start.
      const waiting = this.#settled;
      this.#settled = Promise.withResolvers();
      waiting.resolve(this.#settled.promise);
      return onError(error);
    }
    const isTooLarge = error instanceof EtcdError && isErrorNamed(error, "MessageTooLarge");
    // Events that are too large or hit a bug would do so again. The history begins anew after
    // them, and the next scan brings the expirer up to date.
    if (isTooLarge || isBug(error)) this.#next = Infinity;
    if (!isBug(error)) onError(error);
    if (isTooLarge) return;
    this.#error = error;
    this.#settled.resolve();
  }

  /** Gives the expirer all nodes. Returns the revision of that state. */
  async #scan(link: FollowLink): Promise<number> {
    const { client, expirer } = this.#options;
    const options = link.limits(PAGE_TIMEOUT_MS);
    const snapshot = new Snapshot({ client, options }, Infinity);
    expirer.clear();
    for await (const node of snapshot.descendants(ROOT, () => true))
      expirer.update(node.path, node, "scanned");
    return snapshot.header.revision;
  }

  async #watch(link: FollowLink, scanned: number): Promise<never> {
    const { client, history, maxBatchBytes } = this.#options;
    // The events of the compacted revision itself have no previous values.
    const wanted = this.#next || scanned - REPLAY_REVISIONS;
    const startRevision = Math.min(Math.max(wanted, this.#compactRevision + 1), scanned + 1);
    if (startRevision !== this.#next) history.reset(startRevision);
    this.#next = startRevision;
    await this.#checkAvailable(link, startRevision);
    const requestProgress = (): void => client.requestWatchProgress();
    const follower = new PrefixFollower({ link, store: client, requestProgress });
    follower.watch({
      prefix: RESERVED_PREFIX,
      revision: startRevision - 1,
      options: { prevKv: true, createdNotify: true, maxBatchBytes },
      apply: (batch) => {
        this.#error = null;
        this.#settled.resolve();
        for (const [index, events] of Map.groupBy(batch.events, ({ kv }) => kv.modRevision)) {
          this.#apply(index, events, index > scanned);
          this.#next = index + 1;
        }
      },
    });
    for (;;) {
      await link.sleep(CONFIRM_MS);
      try {
        await follower.confirm((limits) => client.kv.range(REMOVAL_KEY, limits));
      } catch (error) {
        // Watchers wait through an outage, and all other requests report it by themselves.
        if (!(error instanceof EtcdError)) throw error;
      }
    }
  }

  /** Keeps watchers out of a history that a compacted start revision is about to reset. */
  async #checkAvailable({ signal }: FollowLink, startRevision: number): Promise<void> {
    const { client } = this.#options;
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
    const marker = events.find(({ kv }) => byteText(kv.key) === REMOVAL_KEY)?.kv.value;
    const named = marker === undefined ? "" : byteText(marker);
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
