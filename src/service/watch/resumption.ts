// Decides whether a client can resume a watch stream at another member without noticing
// (docs/design/failover.md#redirects).
//
// A client resumes each watcher at a revision that follows from the watcher's last response:
//
//   last response, at revision N      Skein's client   Go client 3.6   Go client up to 3.5
//   an event                          N + 1            N + 1           N + 1
//   `created`, for start revision 0   N + 1            N               N
//   a progress notification           N + 1            N + 1           N (until 3.5.7)
//
// A client that resumes at N gets the events of N, which its watcher has had or must never get. A
// client that resumes below the compact revision gets the compaction error.

import type { Clock } from "../../platform/clock.ts";
import { DiskWait } from "../../platform/disk-reads.ts";
import type { RepeatingClient } from "../../rpc/redirect-status.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import { EventScan } from "../../state/mvcc/watch/event-scan.ts";
import type { WatcherHub } from "../../state/mvcc/watch/hub.ts";
import { WatchFlag } from "../../state/mvcc/watch/watcher.ts";
import { unlessDamaged } from "../../storage/bolt/pages/error.ts";
import type { ReadAccess } from "../auth/access-control.ts";
import { rangeOf } from "./range.ts";
import type { LastResponse, StreamWatcher } from "./stream-watcher.ts";
import type { WatchStream } from "./watch-stream.ts";

/**
 * The search of one revision takes at most this many steps of `EventScan`, which is about 1 ms. A
 * larger revision is assumed to have an event for the watcher.
 */
const SCAN_STEPS_MAX = 8;

export interface ResumptionOptions {
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly store: KvStore;
  readonly hub: Pick<WatcherHub, "positionOf">;
  readonly access: Pick<ReadAccess, "mayWatchAgain" | "verdict">;
}

/** The start revision with which `client` would create a watcher again after `last`. */
export function resumeRevisionOf(
  { kind, revision }: LastResponse,
  client: RepeatingClient,
): number {
  switch (kind) {
    case "event":
      return revision + 1;
    case "created":
      return client === "skein" ? revision + 1 : revision;
    case "progress":
      return client === "old-go" ? revision : revision + 1;
    case "stuck":
      return revision;
  }
}

/** Prepares watch streams for a move to another member, or finds that they must stay. */
export class Resumption {
  readonly #options: ResumptionOptions;

  constructor(options: ResumptionOptions) {
    this.#options = options;
  }

  /**
   * Returns true if `client` would resume every watcher of `stream` as if nothing had happened. The
   * caller must then end the stream, because its watchers with `progress_notify` have been told
   * where to resume. Returns false, and sends nothing, if the stream must stay for now. No search
   * of the store begins after `deadlineMs`, in monotonic ms.
   */
  prepare(stream: WatchStream, client: RepeatingClient, deadlineMs: number): boolean {
    // A full stream may be in the middle of a response, and its reader would gain nothing.
    if (!stream.hasCapacity) return false;
    const reports = new Map<StreamWatcher, number>();
    for (const watcher of stream.watchers) {
      // This watcher has ended, whether it moves or stays.
      if (watcher.state === "compacted") continue;
      if (!this.#isPermitted(stream, watcher, client)) return false;
      const last = stream.lastResponseOf(watcher);
      const reported = this.#usefulReport(watcher, last, client);
      if (reported !== null) reports.set(watcher, reported);
      else if (!this.#resumesCleanly(stream, watcher, client, deadlineMs)) return false;
    }
    for (const [watcher, revision] of reports) stream.sendProgress(revision, watcher);
    return true;
  }

  /** True if the client could create the watcher again, by what this member knows of its user. */
  #isPermitted(stream: WatchStream, { spec }: StreamWatcher, client: RepeatingClient): boolean {
    const { access } = this.#options;
    const value = rangeOf(spec);
    if (!access.mayWatchAgain(stream.permissions.login, value)) return false;
    // A Go client may have been given a token and no password, so that token must still be valid.
    return client === "skein" || access.verdict(stream.callId, { case: "read", value }) === null;
  }

  /**
   * The revision of a progress notification that lets the watcher resume later than it would, or
   * null. The other members may have compacted the revisions that this spares.
   *
   * Invariant: the watcher has no event at the returned revision that its client could get again.
   */
  #usefulReport(
    watcher: StreamWatcher,
    last: LastResponse,
    client: RepeatingClient,
  ): number | null {
    if (!watcher.progressNotify || watcher.state !== "live") return null;
    const revision = this.#options.hub.positionOf(watcher);
    const next = resumeRevisionOf({ kind: "progress", revision }, client);
    const isCompacted = next < this.#options.store.compactRevision;
    return next > resumeRevisionOf(last, client) && !isCompacted ? revision : null;
  }

  /** True if the watcher would neither be compacted nor get an event that it must not get. */
  #resumesCleanly(
    stream: WatchStream,
    watcher: StreamWatcher,
    client: RepeatingClient,
    deadlineMs: number,
  ): boolean {
    const { clock, store } = this.#options;
    const last = stream.lastResponseOf(watcher);
    const next = resumeRevisionOf(last, client);
    if (next < store.compactRevision) return false;
    if (next > last.revision) return true;
    if (last.kind === "stuck" || clock.monotonicMs() > deadlineMs) return false;
    const hasEvent = this.#hasEvent(watcher, next);
    if (hasEvent === null) return false;
    // The stored changes of a revision stay the same, so each watcher needs only one search.
    if (hasEvent) stream.setLastResponse(watcher, "stuck", next);
    else stream.setLastResponse(watcher, "event", next - 1);
    return !hasEvent;
  }

  /** Whether `revision` has an event for the watcher. Null if it cannot be read now. */
  #hasEvent({ spec }: StreamWatcher, revision: number): boolean | null {
    const { store } = this.#options;
    const withoutPrev = { ...spec, flags: spec.flags & ~WatchFlag.prevKv };
    const search = (): boolean => {
      const revisions = { first: revision, last: revision, prevFrom: revision };
      const scan = new EventScan(store, withoutPrev, revisions);
      let state = scan.next();
      for (let step = 1; state === "paused" && step < SCAN_STEPS_MAX; step += 1)
        state = scan.next();
      scan.release();
      return state !== "end";
    };
    const result = unlessDamaged(() => store.reads.attempt(search));
    return result === "damaged" || result instanceof DiskWait ? null : result;
  }
}
