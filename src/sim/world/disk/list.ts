import type { Queue } from "../../../base/queue.ts";
import type { DiskDone, DiskOp, DiskQueue } from "../../../platform/disk.ts";

/** The arguments of one `submit`. */
export interface List {
  readonly ops: readonly DiskOp[];
  readonly done: DiskDone;
}

/** The list that the disk works on, with its `DiskTimes` so far. */
export interface RunningList {
  readonly list: List;
  /** The position of the current operation. */
  step: number;
  totalMs: number;
  syncMs: number;
  lastSyncMs: number;
}

/** The lists of one queue of a disk. */
export interface ListQueue {
  readonly name: DiskQueue;
  readonly waiting: Queue<List>;
  running: RunningList | null;
  /** When the current operation of the running list began, in monotonic ms. */
  stepMs: number;
}

/** Adds time that the disk has spent on the current operation. */
export function addTime(running: RunningList, tookMs: number): void {
  const op = running.list.ops[running.step]?.op;
  running.totalMs += tookMs;
  if (op !== "sync" && op !== "syncDir") return;
  running.syncMs += tookMs;
  running.lastSyncMs = tookMs;
}
