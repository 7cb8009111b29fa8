// What a transaction may touch, and whether its chosen branches take a revision.

import type {
  Compare,
  DeleteRangeRequest,
  PutRequest,
  RangeRequest,
  RequestOp,
  RequestOpRequest,
  TxnRequest,
} from "../../proto/gen/etcdserverpb.ts";
import type { TxnPlan } from "../../state/kv/txn/plan.ts";
import { isOneKey, type Keys, type Routing } from "./routing.ts";

/** More than a transaction has without nesting, by default; and less than RANK_MAX. */
const DIRECT_PARTS_MAX = 512;

/** A request as a transaction. */
export function txnOf(request: RequestOpRequest): TxnRequest {
  if (request?.case === "requestTxn") return request.value;
  return { compare: [], success: [{ request }], failure: [] };
}

/** The compares and operations of both branches, at every depth. */
export class Footprint {
  readonly compares: Compare[] = [];
  readonly puts: PutRequest[] = [];
  readonly deletions: DeleteRangeRequest[] = [];
  readonly ranges: RangeRequest[] = [];
  /** 1 without nested transactions. */
  depth = 0;

  constructor(txn: TxnRequest) {
    this.#add(txn, 1);
  }

  get all(): Keys[] {
    return [...this.compares, ...this.puts, ...this.deletions, ...this.ranges];
  }

  /** The keys whose existence, besides the compares, decides whether it takes a revision. */
  get needed(): Keys[] {
    return [...this.deletions, ...this.puts.filter((put) => put.ignoreValue || put.ignoreLease)];
  }

  /** The leases that it may attach keys to. */
  get leases(): bigint[] {
    return [...new Set(this.puts.map(({ lease }) => lease).filter((lease) => lease !== 0n))];
  }

  /** True if a range names a revision. Only the control group can tell whether that is valid. */
  get namesRevision(): boolean {
    return this.ranges.some(({ revision }) => revision !== 0);
  }

  /**
   * True if a group can evaluate it among other writes, without a freeze. Latches cover single
   * keys, so only its ranges, which decide nothing, may have more.
   */
  get isDirect(): boolean {
    const { compares, puts, deletions, ranges } = this;
    const parts = compares.length + puts.length + deletions.length + ranges.length;
    const isOfKeys = compares.every(isOneKey) && deletions.every(isOneKey);
    return parts <= DIRECT_PARTS_MAX && isOfKeys && !this.namesRevision;
  }

  /** The group that has all its keys, if it has writes and `isDirect` holds; otherwise null. */
  directGroup(routing: Routing): number | null {
    const first = this.puts[0] ?? this.deletions[0];
    if (first === undefined || !this.isDirect) return null;
    const group = routing.groupOf(first.key);
    const isInGroup = (keys: Keys): boolean => routing.groupsOf(keys).every((it) => it === group);
    return this.all.every(isInGroup) ? group : null;
  }

  #add({ compare, success, failure }: TxnRequest, depth: number): void {
    this.depth = Math.max(this.depth, depth);
    for (const each of compare) this.compares.push(each);
    for (const { request } of success.concat(failure)) {
      if (request?.case === "requestPut") this.puts.push(request.value);
      else if (request?.case === "requestDeleteRange") this.deletions.push(request.value);
      else if (request?.case === "requestRange") this.ranges.push(request.value);
      else if (request?.case === "requestTxn") this.#add(request.value, depth + 1);
    }
  }
}

/** The ranges, puts and deletions of a plan, in the order of execution. */
export function operationsOf(plan: TxnPlan): RequestOp[] {
  return plan.steps.flatMap(({ op, nested }) => (nested === null ? [op] : operationsOf(nested)));
}

/** The keys of a range, a put or a deletion. */
export function keysOf({ request }: RequestOp): Keys {
  return request!.value as Keys;
}

/**
 * Whether a valid plan changes a key. `exists` tells whether a range has any before the plan. That
 * is enough, because the first operation that changes anything sees that state.
 */
export function takesRevision(plan: TxnPlan, exists: (keys: Keys) => boolean): boolean {
  const operations = operationsOf(plan);
  return (
    operations.some(({ request }) => request?.case === "requestPut") ||
    operations.some((op) => op.request?.case === "requestDeleteRange" && exists(keysOf(op)))
  );
}

/** True if the response to an operation can have keys, or if it writes a stored value again. */
export function copiesStoredKeys({ request }: RequestOp): boolean {
  if (request?.case === "requestRange") return !request.value.countOnly;
  if (request?.case === "requestPut" && request.value.ignoreValue) return true;
  return request?.case !== "requestTxn" && request?.value.prevKv === true;
}
