import type { Token } from "../../rpc/rpc.ts";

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
  readonly #waiting = new Map<Token, Begin>();
  /** How to end what is under way. */
  readonly #underWay = new Map<Token, () => void>();

  constructor(atOnceMax: number) {
    this.#atOnceMax = atOnceMax;
  }

  /** Calls `begin`, now or when others are through. `finished` or `cancel` have to follow. */
  add(token: Token, begin: Begin): void {
    this.#waiting.set(token, begin);
    this.#next();
  }

  /** What `begin` began is done; it may say so itself. */
  finished(token: Token): void {
    if (this.#underWay.delete(token)) this.#next();
  }

  /** The call, if it is one of these, is dead: its work ends. */
  cancel(token: Token): void {
    this.#waiting.delete(token);
    this.#underWay.get(token)?.();
    this.finished(token);
  }

  /** Ends all. */
  stop(): void {
    this.#waiting.clear();
    for (const end of this.#underWay.values()) end();
    this.#underWay.clear();
  }

  #next(): void {
    for (const [token, begin] of this.#waiting) {
      if (this.#underWay.size >= this.#atOnceMax) return;
      this.#waiting.delete(token);
      const end = begin();
      if (end !== null) this.#underWay.set(token, end);
    }
  }
}
