// The writes whose apply reads the stored entry of a key.

import { utf8 } from "../../../src/base/testing/bytes.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { SHORT_TXN_BYTES } from "../../../src/state/kv/txn/long-txn.ts";

/** An encoded request, with a name for the message of a failed assertion. */
export interface NamedWrite {
  readonly name: string;
  readonly method: "Put" | "Txn";
  readonly request: Uint8Array;
}

function putOp(fields: Partial<pb.PutRequest>): pb.RequestOp {
  return { request: { case: "requestPut", value: { ...pb.createPutRequest(), ...fields } } };
}

/** Crosses each way to need the entry of `keyText` with each shape of a request. */
export function writesThatRead(keyText: string): NamedWrite[] {
  const key = utf8(keyText);
  const empty = pb.createTxnRequest();
  const success = [putOp({ key: utf8("unrelated") })];
  const ofValue = { ...pb.createCompare(), key, target: pb.CompareCompareTarget.VALUE };
  const ofRange = { ...ofValue, key: key.subarray(0, -1), rangeEnd: utf8(`${keyText}z`) };
  const isAbsent = { ...pb.createCompare(), key };
  const txns: Record<string, pb.TxnRequest> = {
    "a compare": { ...empty, compare: [ofValue], success },
    "a compare of a range": { ...empty, compare: [ofRange], success },
  };
  const writes: NamedWrite[] = [];
  for (const flag of ["ignoreLease", "ignoreValue"]) {
    const put = { ...pb.createPutRequest(), key, [flag]: true };
    writes.push({ name: flag, method: "Put", request: pb.encodePutRequestToBytes(put) });
    txns[`${flag} in then`] = { ...empty, success: [putOp(put)] };
    txns[`${flag} in else`] = { ...empty, compare: [isAbsent], failure: [putOp(put)] };
  }
  const padding = Array.from({ length: 100 }, (_, at) =>
    putOp({ key: utf8(`padding/${at}`.padEnd(SHORT_TXN_BYTES / 50)) }),
  );
  for (const [name, value] of Object.entries(txns)) {
    const inner = { request: { case: "requestTxn", value } } as const;
    const shapes = {
      plain: value,
      nested: { ...empty, success: [inner] },
      long: { ...empty, success: [...padding, inner] },
    };
    for (const [shape, txn] of Object.entries(shapes)) {
      const request = pb.encodeTxnRequestToBytes(txn);
      writes.push({ name: `${name}, ${shape}`, method: "Txn", request });
    }
  }
  return writes;
}
