import assert from "node:assert/strict";
import { test } from "node:test";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import type { Call } from "../../rpc/call.ts";
import { METHODS } from "../../rpc/methods.ts";
import { Code } from "../../rpc/rpc.ts";
import { forkReadGate } from "./read-gate.ts";

const range = (serializable: boolean) => ({ ...pb.createRangeRequest(), serializable });
const txn = (request: pb.RequestOp["request"], length = 1): Uint8Array => {
  const success = Array.from({ length }, () => ({ request }));
  return pb.encodeTxnRequestToBytes({ compare: [], success, failure: [] });
};
const refusals = () => [{ name: "A", message: "why", refusesReads: true }];

test("a member that may lack writes refuses exactly the linearizable reads of its data", () => {
  const empty = new Uint8Array();
  for (const [names, bytes, isRead] of [
    ["Range RangeStream LeaseTimeToLive LeaseLeases Leader Observe", empty, true],
    ["Range RangeStream", pb.encodeRangeRequestToBytes(range(true)), false],
    ["Txn", txn({ case: "requestRange", value: range(false) }), true],
    ["Txn", txn({ case: "requestRange", value: range(false) }, 50_000), true],
    ["Txn", txn({ case: "requestRange", value: range(true) }), false],
    ["Txn", txn({ case: "requestPut", value: pb.createPutRequest() }), false],
    ["Put MemberList MemberRemove Alarm Snapshot Status Authenticate", empty, false],
  ] as const) {
    for (const name of names.split(" ")) {
      const call = { method: METHODS.find((each) => each.name === name) } as Call;
      const answers = [true, false].map((mayLackWrites) =>
        forkReadGate(() => ({ mayLackWrites, refusals })).admit!(call, bytes, 0, bytes.length),
      );
      const refusal = { code: Code.unavailable, message: "skein: why" };
      assert.deepEqual(answers, [isRead ? refusal : null, null], name);
    }
  }
});
