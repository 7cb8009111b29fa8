import { Recursion, type Sliced } from "../../../base/sliced.ts";
import { newSpan } from "../../../base/span.ts";
import type { KvStore } from "../../mvcc/store/store.ts";
import { newKeyState } from "../../mvcc/types.ts";
import type {
  PutRequest,
  RangeRequest,
  RequestOp,
  TxnRequest,
} from "../../../proto/gen/etcdserverpb.ts";
import type { RequestError } from "../errors.ts";
import type { Comparer } from "./compare.ts";
import { LongTxn } from "./long-txn.ts";
import { StepCounter } from "./step-counter.ts";

/** The part of the lessor that validation needs. */
export interface Leases {
  has(id: bigint): boolean;
}

/** The part of the store that validation needs. */
export type CheckedStore = Pick<KvStore, "currentRevision" | "compactRevision" | "find">;

/** A transaction whose branches have been chosen, based on the state before it. */
export interface TxnPlan {
  readonly succeeded: boolean;
  readonly steps: readonly TxnStep[];
}

/** One operation of the chosen branch, or the plan of a nested transaction. */
export type TxnStep =
  | { readonly op: RequestOp; readonly nested: null }
  | { readonly op: null; readonly nested: TxnPlan };

/**
 * Evaluates the compares on the state at `revision` and chooses the branches, also of nested
 * transactions. Long transactions are opened only on the chosen path.
 */
export function* planTxn(
  request: TxnRequest,
  comparer: Pick<Comparer, "holdAllInSteps">,
  revision: number,
  outer?: Recursion,
): Sliced<TxnPlan> {
  const long = request instanceof LongTxn ? request : null;
  if (long !== null) yield* long.open();
  const succeeded = yield* comparer.holdAllInSteps(request.compare, revision);
  const steps: TxnStep[] = [];
  for (const op of succeeded ? request.success : request.failure) {
    const inner = op.request;
    if (inner?.case === "requestTxn") {
      const recursion = outer ?? new Recursion();
      const nested = yield* recursion.call(planTxn(inner.value, comparer, revision, recursion));
      steps.push({ op: null, nested });
    } else steps.push({ op, nested: null });
    if (long?.counter.isDue() === true) yield;
  }
  long?.close();
  return { succeeded, steps };
}

/**
 * Checks the chosen branches on the state before the transaction: if one operation cannot be
 * applied, none is.
 */
export class PlanChecker {
  readonly #store: CheckedStore;
  readonly #leases: Leases;
  readonly #state = newKeyState();
  readonly #counter = new StepCounter();

  constructor(store: CheckedStore, leases: Leases) {
    this.#store = store;
    this.#leases = leases;
  }

  /** The first failure in the order of execution on the state at `revision`, or null. */
  check(plan: TxnPlan, revision = this.#store.currentRevision): RequestError | null {
    for (const { op, nested } of plan.steps) {
      const error = nested !== null ? this.check(nested, revision) : this.#checkOp(op, revision);
      if (error !== null) return error;
    }
    return null;
  }

  /** Like `check`, in steps, for plans of very many operations. */
  *checkInSteps(
    plan: TxnPlan,
    revision = this.#store.currentRevision,
    recursion = new Recursion(),
  ): Sliced<RequestError | null> {
    for (const { op, nested } of plan.steps) {
      const error =
        nested !== null
          ? yield* recursion.call(this.checkInSteps(nested, revision, recursion))
          : this.#checkOp(op, revision);
      if (error !== null) return error;
      if (this.#counter.isDue()) yield;
    }
    return null;
  }

  /** The lease must exist. With `ignore_value` or `ignore_lease`, so must the key. */
  checkPut(request: PutRequest): RequestError | null {
    if (request.lease !== 0n && !this.#leases.has(request.lease)) return "leaseNotFound";
    if (!request.ignoreValue && !request.ignoreLease) return null;
    const store = this.#store;
    const found = store.find(newSpan(request.key), store.currentRevision, this.#state);
    return found ? null : "keyNotFound";
  }

  /** Inside a transaction etcd compares literally: a negative revision is not "the newest". */
  checkRange(request: RangeRequest, revision: number): RequestError | null {
    if (request.revision === 0) return null;
    if (request.revision > revision) return "futureRevision";
    return request.revision < this.#store.compactRevision ? "compacted" : null;
  }

  #checkOp(op: RequestOp, revision: number): RequestError | null {
    const { request } = op;
    switch (request?.case) {
      case "requestRange":
        return this.checkRange(request.value, revision);
      case "requestPut":
        return this.checkPut(request.value);
      default:
        return null;
    }
  }
}
