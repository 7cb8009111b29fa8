import type { CallId } from "../../rpc/rpc.ts";

/**
 * Maximum concurrent client hashes of each kind. Each reads the whole database, delays compaction
 * or page reuse, and gets as much CPU time as a large range.
 */
export const HASHES_MAX = 4;

/** Starts a call's work. Returns a function that cancels it, or null if it is already done. */
type Begin = () => (() => void) | null;

/** Limits the concurrency of long-running calls. The others wait in order. */
export class CallQueue {
  readonly #atOnceMax: number;
  /** The oldest first. */
  readonly #waiting = new Map<CallId, Begin>();
  /** How to end what is in flight. */
  readonly #inFlight = new Map<CallId, () => void>();

  constructor(atOnceMax: number) {
    this.#atOnceMax = atOnceMax;
  }

  /** Calls `begin` once there is capacity. `finished` or `cancel` must follow. */
  add(callId: CallId, begin: Begin): void {
    this.#waiting.set(callId, begin);
    this.#next();
  }

  /** Reports that the work is done. May be called from within `begin`. */
  finished(callId: CallId): void {
    if (this.#inFlight.delete(callId)) this.#next();
  }

  /** Stops the work of a cancelled call. */
  cancel(callId: CallId): void {
    this.#waiting.delete(callId);
    this.#inFlight.get(callId)?.();
    this.finished(callId);
  }

  /** Ends all. */
  stop(): void {
    this.#waiting.clear();
    for (const end of this.#inFlight.values()) end();
    this.#inFlight.clear();
  }

  #next(): void {
    for (const [callId, begin] of this.#waiting) {
      if (this.#inFlight.size >= this.#atOnceMax) return;
      this.#waiting.delete(callId);
      const end = begin();
      if (end !== null) this.#inFlight.set(callId, end);
    }
  }
}
