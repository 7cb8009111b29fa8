import { utf8 } from "../../../src/base/testing/bytes.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import type { ClientContext } from "../cluster/simulation/clients.ts";
import { type Change } from "../cluster/simulation/keys.ts";

/** The operation that makes a change, which is not a deletion. */
export function putOp({ key, value, lease }: Change): pb.RequestOp {
  const put = { ...pb.createPutRequest(), key: utf8(key), value: utf8(value!), lease };
  return { request: { case: "requestPut", value: put } };
}

/** Reads [key, end), or only `key`. */
export function rangeOp(key: string, end = "", serializable = false): pb.RequestOp {
  const range = { ...pb.createRangeRequest(), key: utf8(key), rangeEnd: utf8(end), serializable };
  return { request: { case: "requestRange", value: range } };
}

/** Holds if the key was last changed at `value`; with 0, if it does not exist. */
export function isAt(key: string, value: number): pb.Compare {
  const targetUnion = { case: "modRevision", value } as const;
  return { ...pb.createCompare(), key: utf8(key), target: 2, targetUnion };
}

/** Makes a Txn call. `done` gets the response, the text of an error, or null if it is in doubt. */
export function askTxn(
  { calls }: ClientContext,
  txn: Partial<pb.TxnRequest>,
  done: (outcome: pb.TxnResponse | string | null) => void,
): void {
  calls.ask("Txn", pb.encodeTxnRequestToBytes({ ...pb.createTxnRequest(), ...txn }), (outcome) => {
    if (outcome === null) done(null);
    else if (outcome.ok) done(pb.decodeTxnResponse(outcome.message, 0, outcome.message.length));
    else done(outcome.text);
  });
}
