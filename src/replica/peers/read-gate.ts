import { decodeRangeRequest, decodeTxnRequest } from "../../proto/gen/etcdserverpb.ts";
import type { Interceptor } from "../../rpc/call.ts";
import type { PathWith } from "../../rpc/methods.ts";
import { isReadOnly } from "../../rpc/reads.ts";
import { Code } from "../../rpc/rpc.ts";
import { isSerializable } from "../../service/kv/kv-service.ts";
import { isLongTxn } from "../../state/kv/txn/long-txn.ts";
import type { ForkGuard } from "./fork-guard.ts";

/** These methods promise the current state of keys or leases, whatever their request says. */
const ALWAYS_CURRENT: ReadonlySet<string> = new Set<PathWith<"effect", "read">>([
  "etcdserverpb.Lease/LeaseTimeToLive",
  "etcdserverpb.Lease/LeaseLeases",
  "v3electionpb.Election/Leader",
  "v3electionpb.Election/Observe",
]);

/**
 * Refuses linearizable reads of keys and leases while they could miss acknowledged writes. The
 * alarm refuses writes. What an operator needs to compare the sides and to choose one still works.
 */
export function forkReadGate(
  guard: () => Pick<ForkGuard, "mayLackWrites" | "refusals"> | undefined,
): Interceptor {
  return {
    admit: ({ method }, bytes, start, end) => {
      const forks = guard();
      if (!forks?.mayLackWrites || !isLinearizableRead(method.path, bytes, start, end)) return null;
      return { code: Code.unavailable, message: `skein: ${forks.refusals()[0]!.message}` };
    },
  };
}

function isLinearizableRead(path: string, bytes: Uint8Array, start: number, end: number): boolean {
  if (path === "etcdserverpb.KV/Range" || path === "etcdserverpb.KV/RangeStream")
    return !decodeRangeRequest(bytes, start, end).serializable;
  if (path !== "etcdserverpb.KV/Txn") return ALWAYS_CURRENT.has(path);
  // A long transaction cannot be decoded in one step.
  if (isLongTxn(bytes, start, end)) return true;
  const txn = decodeTxnRequest(bytes, start, end);
  return isReadOnly(txn) && !isSerializable(txn);
}
