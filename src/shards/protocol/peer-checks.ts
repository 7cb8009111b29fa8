// Checks what other members send. An entry that cannot be applied would stop every replica.

import { newSpan } from "../../base/span.ts";
import type { RequestOp } from "../../proto/gen/etcdserverpb.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { ProtoError } from "../../proto/wire.ts";
import { checkRange, checkTxn } from "../../service/kv/check.ts";
import { readKeyValue } from "../../state/mvcc/key-value.ts";
import { newKeyValueFields } from "../../state/mvcc/store/restore.ts";
import { checkedWrite } from "./direct-write.ts";

/** True for a command that a member could propose. Only a leader logs resolutions. */
export function isValidCommand(bytes: Uint8Array): boolean {
  try {
    const { command } = pb.decodeCommand(bytes, 0, bytes.length);
    if (command?.case === "import") return isValidImport(command.value);
    if (command?.case !== "writes") return command?.case === "freeze";
    const requests = command.value.batches.flatMap((batch) => batch.requests);
    return requests.length > 0 && requests.every((request) => checkedWrite(request) !== null);
  } catch (error) {
    if (error instanceof ProtoError) return false;
    throw error;
  }
}

function isValidImport({ changes }: pb.Import): boolean {
  const fields = newKeyValueFields();
  return changes.every(({ value }) => readKeyValue(newSpan(value), fields));
}

/** True for an operation that a commit may have for a group. */
export function isValidStep({ op }: pb.Step): boolean {
  const request: RequestOp["request"] = op?.request;
  if (request === undefined || request.case === "requestTxn") return false;
  if (request.case === "requestRange" && request.value.revision > 0) return false;
  return checkTxn({ compare: [], success: [{ request }], failure: [] }, 1) === null;
}

function isSimple({ request }: RequestOp): boolean {
  return request !== undefined && request.case !== "requestTxn";
}

/** True if a replica can answer the request. The leader checks the requests of a WriteBatch. */
export function isValidRequest({ kind }: pb.Request, from: bigint): boolean {
  switch (kind?.case) {
    case "reports":
      // A leader names only itself.
      return kind.value.reports.every(({ leader, term }) => leader === (term > 0 ? from : 0n));
    case "import":
      return isValidImport(kind.value);
    case "gets":
      return kind.value.revision > 0;
    case "read": {
      const { revision, ranges, estimate } = kind.value;
      const isFlat = estimate?.success.concat(estimate.failure).every(isSimple) !== false;
      return revision > 0 && isFlat && ranges.every((each) => checkRange(each) === null);
    }
    case "poll":
    case "flush":
      // Beyond that, a poll's position could never pass `last`.
      return kind.value.last < Number.MAX_SAFE_INTEGER;
    case "scan":
    case "history":
      return kind.value.first >= 0;
    default:
      return true;
  }
}
