// A write that one group carries out among others, and the latches that order conflicting ones.
import { crc32c } from "../../base/crc32c.ts";
import type { PutRequest, RequestOpRequest } from "../../proto/gen/etcdserverpb.ts";
import { Footprint, txnOf } from "./footprint.ts";
import type { Keys } from "./routing.ts";

/** A request of a WriteBatch. */
export type WriteRequest = Exclude<RequestOpRequest, { case: "requestRange" } | undefined>;

const NO_LATCHES: readonly number[] = [];

/** The put of `request`, if its outcome does not depend on any key; otherwise null. */
export function blindPutOf(request: WriteRequest): PutRequest | null {
  if (request.case !== "requestPut") return null;
  return request.value.ignoreValue || request.value.ignoreLease ? null : request.value;
}

/** A valid request for which `Footprint.isDirect` holds. */
export class DirectWrite {
  readonly request: WriteRequest;
  /** See `blindPutOf`. Most writes are such puts, and they need no plan. */
  readonly put: PutRequest | null;
  /** Null for a blind put. */
  readonly footprint: Footprint | null = null;
  /**
   * The latches of the keys that decide whether it takes a revision, and of those it may change.
   */
  readonly reads: readonly number[] = NO_LATCHES;
  readonly writes: readonly number[];

  constructor(request: WriteRequest) {
    this.request = request;
    this.put = blindPutOf(request);
    if (this.put !== null) {
      this.writes = [latchOf(this.put)];
      return;
    }
    const { compares, needed, puts, deletions } = (this.footprint = new Footprint(txnOf(request)));
    this.reads = [...compares, ...needed].map(latchOf);
    this.writes = [...puts, ...deletions].map(latchOf);
  }
}

/** Keys with the same hash share a latch, which costs only a wait. V8 does not box 30 bits. */
function latchOf({ key }: Keys): number {
  return crc32c(key) >>> 2;
}

/** A set of latches, each of which may be held several times. */
export class Latches {
  readonly #holders = new Map<number, number>();

  take(latches: readonly number[]): void {
    for (const latch of latches) this.#holders.set(latch, (this.#holders.get(latch) ?? 0) + 1);
  }

  release(latches: readonly number[]): void {
    for (const latch of latches) {
      const holders = this.#holders.get(latch)!;
      if (holders === 1) this.#holders.delete(latch);
      else this.#holders.set(latch, holders - 1);
    }
  }

  holdsAny(latches: readonly number[]): boolean {
    for (const latch of latches) if (this.#holders.has(latch)) return true;
    return false;
  }
}
