// Checks what other members send. An entry that cannot be applied would stop every replica.

import type { RequestOp } from "../../proto/gen/etcdserverpb.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { ProtoError } from "../../proto/wire.ts";
import { checkRange, checkTxn } from "../../service/kv/check.ts";
import { Footprint } from "./footprint.ts";

/** True for a write or a freeze that a coordinator could make. Only a leader logs resolutions. */
export function isValidCommand(bytes: Uint8Array): boolean {
  try {
    const { command } = pb.decodeCommand(bytes, 0, bytes.length);
    if (command?.case !== "write") return command?.case === "freeze";
    const { txn } = command.value;
    // The proposer's --max-txn-ops may differ from ours.
    if (txn === undefined || checkTxn(txn, Number.POSITIVE_INFINITY) !== null) return false;
    return !new Footprint(txn).namesRevision;
  } catch (error) {
    if (error instanceof ProtoError) return false;
    throw error;
  }
}

/** True for an operation that a commit may have for a shard. */
export function isValidStep({ op }: pb.Step): boolean {
  const request: RequestOp["request"] = op?.request;
  if (request === undefined || request.case === "requestTxn") return false;
  if (request.case === "requestRange" && request.value.revision > 0) return false;
  return checkTxn({ compare: [], success: [{ request }], failure: [] }, 1) === null;
}

/** True if a replica can answer the request. */
export function isValidRequest({ kind }: pb.Request): boolean {
  switch (kind?.case) {
    case "command":
      return isValidCommand(kind.value);
    case "read":
      return (
        kind.value.revision > 0 && kind.value.ranges.every((each) => checkRange(each) === null)
      );
    case "scan":
    case "history":
      return kind.value.first >= 0;
    default:
      return true;
  }
}
