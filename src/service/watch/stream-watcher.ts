import { Watcher, type WatchOwner, type WatchSpec } from "../../state/mvcc/watch/watcher.ts";
import { type WatchId, watchIdOf } from "./responses.ts";

/** Memory of a watcher without its keys, measured. */
const WATCHER_BYTES = 700;

/** The fields of a create request other than its range and filters. */
export interface WatcherOptions {
  readonly id: bigint;
  /** The requested start revision; 0 means the next revision. */
  readonly startRevision: number;
  readonly fragment: boolean;
  readonly progressNotify: boolean;
}

/**
 * The last response of a watcher, from which its client derives where to resume (resumption.ts).
 * - `event`: the client resumes after `revision`. A requested start revision counts as this kind.
 * - `created`: the watcher has asked for start revision 0, and was created at `revision`.
 * - `progress`: a progress notification has named `revision`.
 * - `stuck`: the client would resume at `revision`, which has an event that it must not get.
 */
export interface LastResponse {
  readonly kind: "event" | "created" | "progress" | "stuck";
  readonly revision: number;
}

/** A watcher of a client's stream. */
export class StreamWatcher extends Watcher implements WatchId {
  readonly id: bigint;
  readonly high: number;
  readonly low: number;
  readonly startRevision: number;
  readonly fragment: boolean;
  readonly progressNotify: boolean;
  /** It has had no event since the last progress report was due. */
  isQuiet = true;
  /** The last revision covered by a delivery to the stream; 0 before the first. */
  deliveredRevision = 0;
  /** The fields of `LastResponse`. Read them with `WatchStream.lastResponseOf`. */
  lastKind: LastResponse["kind"] = "event";
  lastRevision = 0;
  /** How many progress notifications the whole stream had got before that response. */
  earlierReports = 0;
  /** True once the compaction error was sent. The id stays in use until the client cancels it. */
  isCompacted = false;
  /** The `PermissionSweep.version` at its last permission check. */
  checkedVersion = 0;

  constructor(owner: WatchOwner, spec: WatchSpec, options: WatcherOptions) {
    super(owner, spec);
    this.id = options.id;
    const { high, low } = watchIdOf(options.id);
    this.high = high;
    this.low = low;
    this.startRevision = options.startRevision;
    this.fragment = options.fragment;
    this.progressNotify = options.progressNotify;
  }
}

/** The memory that a watcher of this range is charged. */
export function watcherBytes({ key, end }: WatchSpec): number {
  return WATCHER_BYTES + key.length + (end?.length ?? 0);
}
