import type { ApplyObserver } from "../../state/apply/results.ts";
import type { Clock } from "../../platform/clock.ts";

/** Receives the timings of a batch of entries with the same kind and outcome. */
export interface AppliedEntries {
  /** `count` entries took `eachMs` on average. */
  applied(eachMs: number, count: number): void;
  /** `count` entries were local requests, the oldest of which took `oldestMs`. */
  answered(oldestMs: number, count: number): void;
}

export interface ApplyTimesOptions {
  readonly clock: Clock;
  /** When a request was proposed, in monotonic ms; Infinity if no call waits for it. */
  readonly proposedMs: (requestId: number) => number;
  /** Called once per kind and outcome. `kind` is the field name in InternalRaftRequest. */
  readonly observerOf: (kind: string, isSuccess: boolean) => AppliedEntries;
  /** Gets each batch that took longer than `thresholdMs`, with its entries as in `put:3 txn:1`. */
  readonly slow?: { readonly thresholdMs: number; report(tookMs: number, entries: string): void };
}

/** Each kind has four slots: remote and local entries, each succeeded or failed. */
const SLOTS_PER_KIND = 4;
const OWN = 1;
const FAILED = 2;
/** More than InternalRaftRequest has fields. */
const KINDS_MAX = 64;

/**
 * Times apply in batches, so that an entry costs one increment and a time slice one clock read. A
 * batch is one slice, or several if a slice ends inside an entry.
 */
export class ApplyTimes implements ApplyObserver {
  readonly #options: ApplyTimesOptions;
  /** The frequent ones first; others are added when they occur. */
  readonly #kinds = ["put", "txn", "deleteRange"];
  readonly #counts = new Int32Array(KINDS_MAX * SLOTS_PER_KIND);
  readonly #observers: (AppliedEntries | undefined)[] = [];
  /** Where the entry that is being applied was counted. */
  #slot = 0;
  #spentMs = 0;
  #oldestMs = Number.POSITIVE_INFINITY;

  constructor(options: ApplyTimesOptions) {
    this.#options = options;
  }

  beginPut(requestId: number): void {
    this.#count(0, requestId);
  }

  begin(kind: string, requestId: number): void {
    const known = this.#kinds.indexOf(kind);
    this.#count(SLOTS_PER_KIND * (known >= 0 ? known : this.#kinds.push(kind) - 1), requestId);
  }

  failed(): void {
    this.#counts[this.#slot] -= 1;
    this.#counts[this.#slot | FAILED] += 1;
  }

  sliceEnded(startMs: number, isWhole: boolean): void {
    const nowMs = this.#options.clock.monotonicMs();
    this.#spentMs += nowMs - startMs;
    if (!isWhole) return;
    const slots = this.#kinds.length * SLOTS_PER_KIND;
    let entries = 0;
    for (let slot = 0; slot < slots; slot += 1) entries += this.#counts[slot];
    const { slow } = this.#options;
    if (entries > 0 && slow !== undefined && this.#spentMs > slow.thresholdMs) {
      slow.report(this.#spentMs, this.#describeBatch());
    }
    for (let slot = 0; slot < slots; slot += 1) {
      if (this.#counts[slot] > 0) this.#report(slot, this.#spentMs / entries, nowMs);
    }
    this.#spentMs = 0;
    this.#oldestMs = Number.POSITIVE_INFINITY;
  }

  #describeBatch(): string {
    const parts = this.#kinds.flatMap((kind, at) => {
      const slots = this.#counts.subarray(at * SLOTS_PER_KIND, (at + 1) * SLOTS_PER_KIND);
      const count = slots.reduce((sum, each) => sum + each);
      return count === 0 ? [] : [`${kind}:${count}`];
    });
    return parts.join(" ");
  }

  #count(firstSlot: number, requestId: number): void {
    this.#slot = requestId !== 0 && this.#hasOldest(requestId) ? firstSlot | OWN : firstSlot;
    this.#counts[this.#slot] += 1;
  }

  /** False while no call waits for an entry of this batch, as during WAL replay. */
  #hasOldest(requestId: number): boolean {
    if (this.#oldestMs !== Number.POSITIVE_INFINITY) return true;
    this.#oldestMs = this.#options.proposedMs(requestId);
    return this.#oldestMs !== Number.POSITIVE_INFINITY;
  }

  #report(slot: number, eachMs: number, nowMs: number): void {
    const kind = this.#kinds[Math.floor(slot / SLOTS_PER_KIND)];
    const isSuccess = (slot & FAILED) === 0;
    const observer = (this.#observers[slot >> 1] ??= this.#options.observerOf(kind, isSuccess));
    const count = this.#counts[slot];
    this.#counts[slot] = 0;
    observer.applied(eachMs, count);
    if ((slot & OWN) !== 0) observer.answered(nowMs - this.#oldestMs, count);
  }
}
