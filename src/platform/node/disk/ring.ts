import type { MessagePort } from "node:worker_threads";

/**
 * The memory that the member's thread and its disk thread share. Operations are words in a ring; a
 * word is a double, which is exact for every offset and length below 2^53. Only the member's thread
 * writes TAIL, only the disk thread writes HEAD.
 *
 * Invariant: TAIL moves by whole operations, so the disk thread never sees a part of one.
 */

/** Size of the ring, a power of two. It holds about 2,700 writes. */
export const RING_WORDS = 16384;

/**
 * The disk thread keeps the times of this many lists, a power of two. If more finish before the
 * member's thread looks, the oldest get the times of later ones, which only metrics notice.
 */
export const TIMED_LISTS = 1024;

/** The number of fields in `DiskTimes`. */
export const TIMES_PER_LIST = 3;

/** The position in `WorkerInput.times` of a list's `totalMs`, `syncMs` and `lastSyncMs`. */
export function timesPosition(list: number): number {
  return TIMES_PER_LIST * (list & (TIMED_LISTS - 1));
}

/** Positions of the control words: counters of 32 bits, which wrap around. */
export const Control = {
  /** Words written to the ring. */
  tail: 0,
  /** Words read from the ring. */
  head: 1,
  /** Lists finished. */
  done: 2,
  /**
   * Lists that have failed. For each there is a message on the error port, sent before `done`
   * changes.
   */
  failed: 3,
  /** Messages sent to the disk thread's port. */
  messages: 4,
  /** The `timeWord` at which the running operation began, or 0 between operations. */
  started: 5,
} as const;

/** The monotonic time in ms, the same on all threads. It wraps around, and is never 0. */
export function timeWord(): number {
  return (process.uptime() * 1000) | 1;
}

/** Number of control words; they fill a cache line. */
export const CONTROL_WORDS = 16;

/**
 * Codes of operations, each with the words that follow it. A string is its length and its UTF-16
 * units.
 */
export const Code = {
  /** fd, buffer id, start, end, offset */
  write: 1,
  /** fd */
  sync: 2,
  /** fd, length */
  truncate: 3,
  /** fd, length */
  allocate: 4,
  /** string, string */
  rename: 5,
  /** string */
  unlink: 6,
  /** string */
  syncDir: 7,
  /** fd */
  close: 8,
  /** Ends a list; no further words. */
  end: 9,
  /** Ends the thread; no further words. */
  stop: 10,
} as const;

/** What the disk thread gets when it starts. */
export interface WorkerInput {
  readonly control: SharedArrayBuffer;
  readonly ring: SharedArrayBuffer;
  /** The times of each of `TIMED_LISTS`, written before the counter `done` changes. */
  readonly times: SharedArrayBuffer;
  readonly errors: MessagePort;
}

/** Registers a shared buffer with the disk thread, or unregisters it if `buffer` is null. */
export type BufferMessage =
  | { readonly id: number; readonly buffer: SharedArrayBuffer }
  | { readonly id: number; readonly buffer: null };

/**
 * Sent by the disk thread: why a list has failed. `step` is the position of the failed operation in
 * it.
 */
export interface FailureMessage {
  /** Number of the list: the value of the counter `done` when it is finished. */
  readonly list: number;
  readonly step: number;
  readonly code: string;
}
