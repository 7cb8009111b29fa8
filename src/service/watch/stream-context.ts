// What a watch stream gets from its service, and what it takes along to the next one.

import type { Clock } from "../../platform/clock.ts";
import type { Scheduler } from "../../platform/sched/scheduler.ts";
import type { CallTable } from "../../rpc/call-table.ts";
import type { CallId } from "../../rpc/rpc.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import type { WatcherHub } from "../../state/mvcc/watch/hub.ts";
import type { WatchSpec } from "../../state/mvcc/watch/watcher.ts";
import type { Login, ReadAccess } from "../auth/access-control.ts";
import type { ReplyBuffers } from "../reply-buffers.ts";
import type { BacklogContext } from "./backlog.ts";
import type { CompactionNotices } from "./compaction-notices.ts";
import type { PermissionSweep } from "./permissions.ts";
import type { ResponseBatch } from "./response-batch.ts";
import type { LastResponse, WatcherOptions } from "./stream-watcher.ts";

/** A watcher between two services. */
interface SuspendedWatcher extends WatcherOptions {
  readonly spec: WatchSpec;
  /** The first revision whose events are neither sent nor in `SuspendedStream.unsent`. */
  readonly from: number;
  readonly isCompacted: boolean;
  readonly last: LastResponse;
}

/** What a stream takes along to the next service. */
export interface SuspendedStream {
  readonly watchers: readonly SuspendedWatcher[];
  readonly nextId: bigint;
  readonly login: Login | null;
  /** Encoded responses that precede all new ones: remaining fragments, then the backlog. */
  readonly unsent: Uint8Array[];
  /** True if nothing may be sent before the next `writable`. */
  readonly isBlocked: boolean;
}

/** What streams share. */
export interface WatchStreamContext extends BacklogContext {
  readonly clock: Clock;
  readonly store: KvStore;
  readonly buffers: ReplyBuffers;
  readonly hub: WatcherHub;
  readonly access: ReadAccess;
  readonly sweep: PermissionSweep;
  readonly calls: Pick<CallTable, "admitWatch" | "watchAnswered">;
  readonly batch: ResponseBatch;
  readonly notices: CompactionNotices;
  readonly scheduler: Scheduler;
  readonly onEvents: (count: number) => void;
  /** The stream has ended its call. */
  readonly onEnd: (callId: CallId) => void;
}
