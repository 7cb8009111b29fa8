import type { Entry } from "../../raft/types.ts";
import { type LoggedRequest, requestOf } from "./requests.ts";

/** No server handles this many requests in the time that a disk can lose. */
export const LOST_REQUESTS_MAX = 2n ** 26n;
/** A write counts as before the lost seconds if this much of the log after it is intact. */
export const SETTLED_BYTES = 64 * 1024;

/** A request to grant or revoke a lease. */
export interface LeaseEvent {
  readonly index: number;
  readonly id: bigint;
  /** Seconds; null for a revocation. */
  readonly ttl: number | null;
  readonly username: string;
  /** True for a grant whose id the client chose. Such an id may exist already, or come again. */
  readonly isChosen: boolean;
}

/** Consecutive entries of a log, without a hole. The entries themselves stay in their files. */
export class Run {
  readonly first: number;
  /** False if these records may be the bytes of a client's value. */
  isAuthentic = false;
  /** The requests about users, alarms and compactions. */
  readonly events: LoggedRequest[] = [];
  readonly leaseEvents: LeaseEvent[] = [];
  /** The first request of each auth revision that callers had, ascending in both fields. */
  readonly authRevisions: { readonly index: number; readonly revision: number }[] = [];

  /** The last entry that may change keys, leases or users. */
  lastWrite = 0;
  readonly #terms: { readonly term: number; readonly first: number }[] = [];
  readonly #positions: number[] = [];
  readonly #lengths: number[] = [];
  readonly #read: (position: number, length: number) => Entry;

  constructor(first: number, read: (position: number, length: number) => Entry) {
    this.first = first;
    this.#read = read;
  }

  get length(): number {
    return this.#positions.length;
  }

  get last(): number {
    return this.first + this.length - 1;
  }

  /** True if the run can continue a state at `index`, or ends there. */
  reaches(index: number): boolean {
    return index >= this.first - 1 && index <= this.last;
  }

  append({ index, term }: Pick<Entry, "index" | "term">, position: number, length: number): void {
    if (term !== this.#terms.at(-1)?.term) this.#terms.push({ term, first: index });
    this.#positions.push(position);
    this.#lengths.push(length);
  }

  /** Drops the entries from `index` on, which a later leader has replaced. */
  truncate(index: number): void {
    if (index > this.last) return;
    this.#positions.length = Math.max(0, index - this.first);
    this.#lengths.length = this.#positions.length;
    this.#terms.length = this.#terms.findLastIndex(({ first }) => first < index) + 1;
  }

  /** The entries from `first` on. Call it before their requests are noted. */
  from(first: number): Run {
    if (first <= this.first) return this;
    const rest = new Run(first, this.#read);
    rest.isAuthentic = this.isAuthentic;
    for (let index = first; index <= this.last; index++) {
      const at = index - this.first;
      rest.append({ index, term: this.termAt(index) }, this.#positions[at]!, this.#lengths[at]!);
    }
    return rest;
  }

  /** @throws DiskError */
  entry(index: number): Entry {
    return this.#read(this.#positions[index - this.first]!, this.#lengths[index - this.first]!);
  }

  /** The id of the first request from `index` on, in the direction `step`; 0 if there is none. */
  requestIdNear(index: number, step: 1 | -1): bigint {
    for (let at = index; at >= this.first && at <= this.last; at += step) {
      const id = requestOf(this.entry(at))?.header.id ?? 0n;
      if (id !== 0n) return id;
    }
    return 0n;
  }

  /** The size of the entries from `first` to `last`. */
  bytesIn(first: number, last: number): number {
    return this.#lengths
      .slice(first - this.first, last - this.first + 1)
      .reduce((a, b) => a + b, 0);
  }

  /** The term of an entry; 0 before the first, and the last term after the last. */
  termAt(index: number): number {
    return this.#terms.findLast(({ first }) => first <= index)?.term ?? 0;
  }

  /** The index before the first entry of a later term than `term`, or the last index. */
  endOfTerm(term: number): number {
    return (this.#terms.find((each) => each.term > term)?.first ?? this.last + 1) - 1;
  }
}
