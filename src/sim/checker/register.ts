import { assert } from "../../base/assert.ts";

/**
 * One operation on one register, as its client saw it. `reads` is the value read, or null if
 * unknown. `writes` is the value written, or null for a read. Written values must be unique.
 */
export interface Operation {
  readonly callMs: number;
  /** Infinity when there was no answer: it may take effect at any later time, or never. */
  readonly returnMs: number;
  readonly reads: number | null;
  readonly writes: number | null;
}

/** Maximum number of pending operations: a state stores them as a bit set in one number. */
const OPEN_MAX = 36;
const SETS = 2 ** OPEN_MAX;
/** The bit of each slot. */
const BITS: readonly number[] = Array.from({ length: OPEN_MAX }, (_, slot) => 2 ** slot);
/** Maximum number of distinct values: the remaining bits of a state index the value. */
const VALUES_MAX = Number.MAX_SAFE_INTEGER / SETS;

interface Event {
  readonly atMs: number;
  readonly operation: Operation;
  readonly isReturn: boolean;
}

/**
 * Checks whether `operations` are linearizable. Returns null if so, or else the first operation
 * that has no valid linearization point.
 *
 * This is Wing and Gong's search, run in time order. It tracks every possible state: a value and
 * the pending operations that have taken effect. When an operation returns, only the states that
 * include it remain. The cost is linear in the number of operations, and exponential in the number
 * of concurrent ones.
 */
export function findViolation(operations: readonly Operation[], initial: number): Operation | null {
  const search = new Search(initial);
  for (const { operation, isReturn } of eventsOf(operations)) {
    if (!isReturn) search.open(operation);
    else if (!search.close(operation)) return operation;
  }
  return null;
}

/** Sorts calls and returns by time. On a tie calls come first, so the operations overlap. */
function eventsOf(operations: readonly Operation[]): Event[] {
  const read = new Set(operations.map(({ reads }) => reads));
  const events: Event[] = [];
  for (const operation of operations) {
    const { callMs, returnMs, writes } = operation;
    const isOpenEnded = returnMs === Number.POSITIVE_INFINITY;
    // An unanswered write whose value was never read cannot affect the result.
    if (isOpenEnded && !read.has(writes)) continue;
    events.push({ atMs: callMs, operation, isReturn: false });
    if (!isOpenEnded) events.push({ atMs: returnMs, operation, isReturn: true });
  }
  return events.toSorted((a, b) => a.atMs - b.atMs || Number(a.isReturn) - Number(b.isReturn));
}

/**
 * Keeps the possible states as numbers: the position of the value in `#values`, and the set of
 * pending operations (slots) that took effect.
 */
class Search {
  readonly #values: number[] = [];
  readonly #indexes = new Map<number, number>();
  /** Pending operations by slot. */
  readonly #slots: (Operation | null)[] = [];
  #states: Set<number>;

  constructor(initial: number) {
    this.#states = new Set([this.#indexOf(initial) * SETS]);
  }

  open(operation: Operation): void {
    let slot = this.#slots.indexOf(null);
    if (slot < 0) slot = this.#slots.length;
    assert(slot < OPEN_MAX, `more than ${OPEN_MAX} operations open on one register`);
    this.#slots[slot] = operation;
    if (operation.writes !== null) return;
    const states = new Set<number>();
    for (const state of this.#states) states.add(this.#withReads(state));
    this.#states = states;
  }

  /** To be called when an operation returns; false when it cannot have taken effect by now. */
  close(operation: Operation): boolean {
    const slot = this.#slots.indexOf(operation);
    const bit = BITS[slot];
    const found = new Set<number>();
    const seen = new Set(this.#states);
    // The set grows during the loop.
    for (const state of seen) {
      if (has(state, slot)) found.add(state - bit);
      else for (const next of this.#after(state)) seen.add(next);
    }
    this.#states = found;
    this.#slots[slot] = null;
    this.#dropSettled();
    return found.size > 0;
  }

  /** The states after one more of the pending writes has taken effect. */
  *#after(state: number): Generator<number> {
    const value = this.#values[Math.floor(state / SETS)]!;
    for (let slot = 0; slot < this.#slots.length; slot++) {
      const operation = this.#slots[slot];
      if (operation === null || operation.writes === null || has(state, slot)) continue;
      if (operation.reads !== null && operation.reads !== value) continue;
      const happened = (state % SETS) + BITS[slot];
      yield this.#withReads(this.#indexOf(operation.writes) * SETS + happened);
    }
  }

  /** Pending reads of the present value take effect at once, as that changes nothing. */
  #withReads(state: number): number {
    const value = this.#values[Math.floor(state / SETS)]!;
    let next = state;
    for (let slot = 0; slot < this.#slots.length; slot++) {
      const operation = this.#slots[slot];
      if (operation === null || operation.writes !== null || has(next, slot)) continue;
      if (operation.reads === null || operation.reads === value) next += BITS[slot];
    }
    return next;
  }

  /** An operation without an answer needs no slot any more once it took effect in every state. */
  #dropSettled(): void {
    for (let slot = 0; slot < this.#slots.length; slot++) {
      const operation = this.#slots[slot];
      if (operation === null || operation.returnMs !== Number.POSITIVE_INFINITY) continue;
      const states = [...this.#states];
      if (!states.every((state) => has(state, slot))) continue;
      this.#states = new Set(states.map((state) => state - BITS[slot]));
      this.#slots[slot] = null;
    }
  }

  #indexOf(value: number): number {
    const known = this.#indexes.get(value);
    if (known !== undefined) return known;
    assert(this.#values.length < VALUES_MAX - 1, "too many values of one register");
    this.#indexes.set(value, this.#values.length);
    return this.#values.push(value) - 1;
  }
}

function has(state: number, slot: number): boolean {
  return Math.floor((state % SETS) / BITS[slot]) % 2 === 1;
}
