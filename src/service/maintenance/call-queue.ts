import type { CallId } from "../../rpc/rpc.ts";

/**
 * Hashes that clients have made at a time, of each kind: each reads all there is, keeps that from
 * being compacted or used again, and has as much of a turn as a large range.
 */
export const HASHES_MAX = 4;

/** What a call wants to have done; returns how that is ended early, null when it is done. */
type Begin = () => (() => void) | null;

/** Calls whose work is long: a few have theirs done at a time, the others wait. */
export class CallQueue {
  readonly #atOnceMax: number;
  /** The oldest first. */
  readonly #waiting = new Map<CallId, Begin>();
  /** How to end what is in flight. */
  readonly #inFlight = new Map<CallId, () => void>();

  constructor(atOnceMax: number) {
    this.#atOnceMax = atOnceMax;
  }

  /** Calls `begin`, now or when others are through. `finished` or `cancel` have to follow. */
  add(callId: CallId, begin: Begin): void {
    this.#waiting.set(callId, begin);
    this.#next();
  }

  /** What `begin` began is done; it may say so itself. */
  finished(callId: CallId): void {
    if (this.#inFlight.delete(callId)) this.#next();
  }

  /** The call, if it is one of these, is dead: its work ends. */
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
