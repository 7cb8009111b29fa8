// Builds the response of a transaction from what the shards have answered.

import { compareBytes } from "../../../base/text.ts";
import * as pb from "../../../proto/gen/etcdserverpb.ts";
import type { TxnPlan } from "../../../state/kv/txn/plan.ts";
import { mergeRanges } from "./range-merge.ts";

/** For each operation, the responses of the shards that have executed it. */
export class Responses {
  readonly #parts = new Map<pb.RequestOp, NonNullable<pb.ResponseOpResponse>["value"][]>();

  /** Adds the `result` of one shard, which has executed `operations`. */
  add(operations: readonly pb.RequestOp[], result: Uint8Array): void {
    const { responses } = pb.decodeTxnResponse(result, 0, result.length);
    for (const [at, op] of operations.entries()) {
      const parts = this.#parts.get(op) ?? [];
      this.#parts.set(op, parts);
      parts.push(responses[at]!.response!.value);
    }
  }

  /**
   * The response, without a header. `before` is the revision on which the plan was executed. As in
   * etcd, the headers of operations show the next one from the first change on.
   */
  of(plan: TxnPlan, before: number): pb.TxnResponse {
    let revision = before;
    const respond = (op: pb.RequestOp): pb.ResponseOpResponse => {
      const response = this.#merged(op)!;
      const { case: kind, value } = response;
      const deleted = kind === "responseDeleteRange" ? value.deleted : 0;
      if (kind === "responsePut" || deleted > 0) revision = before + 1;
      value.header = { ...pb.createResponseHeader(), revision };
      return response;
    };
    const respondAll = ({ succeeded, steps }: TxnPlan): pb.TxnResponse => ({
      ...{ header: pb.createResponseHeader(), succeeded },
      responses: steps.map(({ op, nested }) => ({
        response:
          nested === null ? respond(op) : { case: "responseTxn", value: respondAll(nested) },
      })),
    });
    return { ...respondAll(plan), header: undefined };
  }

  #merged(op: pb.RequestOp): pb.ResponseOpResponse {
    const { request } = op;
    const parts = this.#parts.get(op) ?? [];
    if (request?.case === "requestPut") {
      return { case: "responsePut", value: parts[0] as pb.PutResponse };
    }
    if (request?.case === "requestRange") {
      return {
        case: "responseRange",
        value: mergeRanges(request.value, parts as pb.RangeResponse[]),
      };
    }
    const deletions = parts as pb.DeleteRangeResponse[];
    const deleted = deletions.reduce((sum, part) => sum + part.deleted, 0);
    const prevKvs = deletions
      .flatMap((part) => part.prevKvs)
      .sort((a, b) => compareBytes(a.key, b.key));
    return { case: "responseDeleteRange", value: { header: undefined, deleted, prevKvs } };
  }
}
