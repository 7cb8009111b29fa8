// test/sim/cluster/redirects.test.ts has the cases that need no etcd member.
import assert from "node:assert/strict";
import { test } from "node:test";
import { holdMsOf } from "./redirects.ts";

test("beside etcd, a stream stays if its client would have to log in without a quorum", () => {
  const watch = { kind: "bidiStream", effect: "read" } as const;
  const mixed = { logsIn: true, isEarly: false, isFirst: true, hasEtcdPeer: true };
  assert.equal(holdMsOf(watch, "no-quorum", mixed), Infinity);
  assert.equal(holdMsOf(watch, "no-quorum", { ...mixed, logsIn: false }), 0);
  assert.equal(holdMsOf(watch, "own-disk", mixed), 0);
});
