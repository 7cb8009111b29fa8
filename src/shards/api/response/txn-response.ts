// Builds the response of a transaction from what the groups have answered.

import type { Sliced } from "../../../base/sliced.ts";
import * as pb from "../../../proto/gen/etcdserverpb.ts";
import { STEP_BYTES } from "../../../state/kv/steps.ts";
import type { TxnPlan } from "../../../state/kv/txn/plan.ts";
import { inKeyOrder, mergeRanges } from "./range-merge.ts";
import { type Response, weightOf } from "./response-chunks.ts";

/** What one group has answered. */
interface Result {
  readonly group: number;
  readonly operations: readonly pb.RequestOp[];
  readonly bytes: Uint8Array;
}

/** For each operation, the responses of the groups that have executed it. */
export class Responses {
  readonly #parts = new Map<pb.RequestOp, Map<number, Response["value"]>>();
  readonly #undecoded: Result[] = [];

  /** Adds the result of a group that has executed `operations`. */
  add(group: number, operations: readonly pb.RequestOp[], bytes: Uint8Array): void {
    this.#undecoded.push({ group, operations, bytes });
  }

  /** Sets a group's response to one operation. It replaces an earlier one. */
  set(group: number, op: pb.RequestOp, response: Response["value"]): void {
    const parts = this.#parts.get(op) ?? new Map<number, Response["value"]>();
    this.#parts.set(op, parts.set(group, response));
  }

  /** Decodes what was added. `onDecoded` gets the decoded size of each result. */
  *decoding(onDecoded: (bytes: number) => void): Sliced<void> {
    let stepBytes = 0;
    for (const { group, operations, bytes } of this.#undecoded.splice(0)) {
      const value = pb.decodeTxnResponse(bytes, 0, bytes.length);
      for (const [at, op] of operations.entries()) {
        this.set(group, op, value.responses[at]!.response!.value);
      }
      const decodedBytes = weightOf({ case: "responseTxn", value });
      onDecoded(decodedBytes);
      stepBytes += decodedBytes;
      if (stepBytes < STEP_BYTES) continue;
      stepBytes = 0;
      yield;
    }
  }

  /** The decoded responses to a range, by group. */
  rangesOf(op: pb.RequestOp): ReadonlyMap<number, pb.RangeResponse> {
    return this.#parts.get(op) as Map<number, pb.RangeResponse>;
  }

  /**
   * The response, without a header, after `decoding`. `before` is the revision on which the plan
   * was executed. As in etcd, the headers of operations show the next one from the first change on.
   */
  *of(plan: TxnPlan, before: number): Sliced<pb.TxnResponse> {
    const response = yield* this.#respond(plan, before, { revision: before });
    return { ...response, header: undefined };
  }

  *#respond(plan: TxnPlan, before: number, shown: { revision: number }): Sliced<pb.TxnResponse> {
    const responses: pb.ResponseOp[] = [];
    for (const { op, nested } of plan.steps) {
      if (nested !== null) {
        const value = yield* this.#respond(nested, before, shown);
        responses.push({ response: { case: "responseTxn", value } });
        continue;
      }
      const response = yield* this.#merged(op);
      const { case: kind, value } = response;
      const deleted = kind === "responseDeleteRange" ? value.deleted : 0;
      if (kind === "responsePut" || deleted > 0) shown.revision = before + 1;
      value.header = { ...pb.createResponseHeader(), revision: shown.revision };
      responses.push({ response });
    }
    return { header: pb.createResponseHeader(), succeeded: plan.succeeded, responses };
  }

  *#merged(op: pb.RequestOp): Sliced<Response> {
    const { request } = op;
    const parts = [...(this.#parts.get(op)?.values() ?? [])];
    if (request?.case === "requestPut") {
      return { case: "responsePut", value: parts[0] as pb.PutResponse };
    }
    if (request?.case === "requestRange") {
      const value = yield* mergeRanges(request.value, parts as pb.RangeResponse[]);
      return { case: "responseRange", value };
    }
    const deletions = parts as pb.DeleteRangeResponse[];
    const deleted = deletions.reduce((sum, part) => sum + part.deleted, 0);
    const prevKvs = yield* inKeyOrder(deletions.map((part) => part.prevKvs));
    return { case: "responseDeleteRange", value: { header: undefined, deleted, prevKvs } };
  }
}
