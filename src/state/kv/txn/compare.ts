import { retrying } from "../../../platform/disk-reads.ts";
import { inOneGo, type Sliced } from "../../../base/sliced.ts";
import { newSpan } from "../../../base/span.ts";
import { compareBytes } from "../../../base/text.ts";
import type { KvStore } from "../../mvcc/store/store.ts";
import { type KeyState, newKeyState } from "../../mvcc/types.ts";
import type { Compare } from "../../../proto/gen/etcdserverpb.ts";
import { leaseOf, valueOf } from "../range/key-value.ts";
import { keyRangeOf } from "../range/range-reader.ts";
import { STEP_BYTES, STEP_KEYS } from "../steps.ts";
import { StepCounter } from "./step-counter.ts";

const Result = { equal: 0, greater: 1, less: 2, notEqual: 3 } as const;
const Target = { version: 0, create: 1, mod: 2, value: 3, lease: 4 } as const;
const NO_BYTES = new Uint8Array(0);

/** Evaluates the compares of transactions on the published state, with etcd's rules. */
export class Comparer {
  readonly #store: KvStore;
  readonly #state = newKeyState();
  readonly #span = newSpan();
  readonly #counter = new StepCounter();
  /** Bytes of entries read in the current step. */
  #readBytes = 0;

  constructor(store: KvStore) {
    this.#store = store;
  }

  /** True when every compare holds; an empty list does. */
  holdAll(compares: readonly Compare[]): boolean {
    return inOneGo(this.holdAllInSteps(compares, this.#store.currentRevision));
  }

  /** Like `holdAll`, in steps and at `revision`, which has to stay readable meanwhile. */
  *holdAllInSteps(compares: readonly Compare[], revision: number): Sliced<boolean> {
    for (const compare of compares) {
      this.#store.counts.ranges += 1;
      let holds: boolean;
      if (compare.rangeEnd.length > 0) holds = yield* this.#holdsForRange(compare, revision);
      else if (!readsEntry(compare)) holds = this.holdsForKey(compare, revision);
      else holds = yield* retrying(() => this.holdsForKey(compare, revision));
      if (!holds) return false;
      if (compare.rangeEnd.length > 0 || this.#counter.isDue() || this.#hasReadEnough()) yield;
    }
    return true;
  }

  /** Evaluates the compare of one key, and does not count it in the metrics. */
  holdsForKey(compare: Compare, revision: number): boolean {
    const found = this.#store.find(newSpan(compare.key), revision, this.#state);
    return found ? this.#holdsFor(compare, this.#state) : holdsForNothing(compare);
  }

  *#holdsForRange(compare: Compare, revision: number): Sliced<boolean> {
    const cursor = this.#store.newCursor();
    cursor.open(keyRangeOf(compare), revision);
    cursor.skipsLeft = STEP_KEYS;
    const holds = (): boolean => this.#holdsFor(compare, cursor);
    let seen = 0;
    for (;;) {
      if (cursor.next()) {
        seen += 1;
        if (!(readsEntry(compare) ? yield* retrying(holds) : holds())) return false;
        if (seen % STEP_KEYS !== 0 && !this.#hasReadEnough()) continue;
      } else if (!cursor.isPaused) return seen > 0 || holdsForNothing(compare);
      yield;
      cursor.skipsLeft = STEP_KEYS;
    }
  }

  #holdsFor(compare: Compare, state: KeyState): boolean {
    switch (compare.target) {
      case Target.version:
        return holds(compare.result, state.version - numberOf(compare, "version"));
      case Target.create:
        return holds(compare.result, state.createRevision - numberOf(compare, "createRevision"));
      case Target.mod:
        return holds(compare.result, state.modRevision - numberOf(compare, "modRevision"));
      case Target.value:
        return holds(compare.result, this.#compareValue(compare, state));
      case Target.lease:
        return holds(compare.result, this.#compareLease(compare, state));
      default:
        // Unknown targets compare as equal, as in etcd.
        return holds(compare.result, 0);
    }
  }

  /** True if the step has used its byte budget, which is then reset. */
  #hasReadEnough(): boolean {
    if (this.#readBytes < STEP_BYTES) return false;
    this.#readBytes = 0;
    return true;
  }

  #read(state: KeyState): void {
    this.#store.readKeyValue(state, this.#span);
    this.#readBytes += state.sizeBytes;
  }

  #compareValue(compare: Compare, state: KeyState): number {
    this.#read(state);
    const { bytes, start, end } = valueOf(this.#span);
    return compareBytes(bytes.subarray(start, end), valueOperand(compare));
  }

  #compareLease(compare: Compare, state: KeyState): number {
    const wanted = leaseOperand(compare);
    if (!state.hasLease) return order(0n, wanted);
    this.#read(state);
    return order(leaseOf(this.#span), wanted);
  }
}

/** False if the index has all that the compare needs. */
export function readsEntry({ target }: Compare): boolean {
  return target === Target.value || target === Target.lease;
}

/** Evaluates a compare on an empty range: numbers count as 0, and a value never matches. */
function holdsForNothing(compare: Compare): boolean {
  switch (compare.target) {
    case Target.version:
      return holds(compare.result, 0 - numberOf(compare, "version"));
    case Target.create:
      return holds(compare.result, 0 - numberOf(compare, "createRevision"));
    case Target.mod:
      return holds(compare.result, 0 - numberOf(compare, "modRevision"));
    case Target.value:
      return false;
    case Target.lease:
      return holds(compare.result, order(0n, leaseOperand(compare)));
    default:
      return holds(compare.result, 0);
  }
}

/** The numeric operand; 0 if the oneof is unset or holds another field. */
function numberOf(compare: Compare, name: "version" | "createRevision" | "modRevision"): number {
  return compare.targetUnion?.case === name ? compare.targetUnion.value : 0;
}

function valueOperand(compare: Compare): Uint8Array {
  return compare.targetUnion?.case === "value" ? compare.targetUnion.value : NO_BYTES;
}

function leaseOperand(compare: Compare): bigint {
  return compare.targetUnion?.case === "lease" ? compare.targetUnion.value : 0n;
}

function order(a: bigint, b: bigint): number {
  if (a === b) return 0;
  return a < b ? -1 : 1;
}

/** Unknown results always hold, as in etcd. */
function holds(result: number, difference: number): boolean {
  switch (result) {
    case Result.equal:
      return difference === 0;
    case Result.greater:
      return difference > 0;
    case Result.less:
      return difference < 0;
    case Result.notEqual:
      return difference !== 0;
    default:
      return true;
  }
}
