import assert from "node:assert/strict";
import { test } from "node:test";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { EntryType } from "../../raft/types.ts";
import { ForwardedProposals } from "./forwarded.ts";

test("a forwarded name that is not UTF-8 does not enter the log", () => {
  const proposals = new ForwardedProposals(() => null);
  for (const [username, name] of [
    ["??", "ann"],
    ["ann", "??"],
  ] as const) {
    const data = Buffer.from(
      pb.encodeInternalRaftRequestToBytes({
        ...pb.createInternalRaftRequest(),
        header: { ...pb.createRequestHeader(), id: 1n, username },
        request: { case: "authRoleAdd", value: { name } },
      }),
    );
    const entry = { type: EntryType.normal, term: 0, index: 0, data };
    assert.equal(proposals.problemOf(entry), null);
    data[data.indexOf("??")] = 0xff;
    assert.match(proposals.problemOf(entry)!, /invalid UTF-8/u);
  }
});
