import type { CallId } from "../../rpc/rpc.ts";

/**
 * Calls of Compact with physical = true. Each is answered, with success or an error, only when the
 * compactions that were accepted up to it are durable.
 */
export class CompactionWaits {
  readonly #physical = new Set<CallId>();
  readonly #waiting = new Map<CallId, () => void>();
  readonly #afterCompaction: (done: () => void) => void;

  /** `afterCompaction` waits for the compactions that were accepted before its call. */
  constructor(afterCompaction: (done: () => void) => void) {
    this.#afterCompaction = afterCompaction;
  }

  /** Number of waiting calls. */
  get size(): number {
    return this.#physical.size + this.#waiting.size;
  }

  expect(callId: CallId): void {
    this.#physical.add(callId);
  }

  /** Calls `answer` now, or after the running compaction if the call asked for a physical one. */
  afterWork(callId: CallId, answer: () => void): void {
    if (!this.#physical.delete(callId)) return answer();
    this.#waiting.set(callId, answer);
    this.#afterCompaction(() => {
      if (this.#waiting.delete(callId)) answer();
    });
  }

  /** Answers the waiting calls. Call it when the compaction has finished. */
  finished(): void {
    const answers = [...this.#waiting.values()];
    this.#waiting.clear();
    for (const answer of answers) answer();
  }

  /** Forgets the waiting calls and returns them. Call it when the compaction cannot finish. */
  giveUp(): CallId[] {
    const callIds = [...this.#waiting.keys()];
    this.#waiting.clear();
    return callIds;
  }

  /** Forgets a call that has ended elsewhere. */
  cancel(callId: CallId): void {
    this.#physical.delete(callId);
    this.#waiting.delete(callId);
  }
}
