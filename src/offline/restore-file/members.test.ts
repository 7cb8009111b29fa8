import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeCrypto } from "../../platform/node/crypto.ts";
import { encodeBatch, type Repository } from "../../programs/backup/repository.ts";
import { backupOf } from "../../programs/backup/testing/backups.ts";
import {
  createInternalRaftRequest,
  encodeInternalRaftRequestToBytes,
} from "../../proto/gen/etcdserverpb.ts";
import { encodeConfChangeToBytes } from "../../proto/gen/raftpb.ts";
import { ConfChangeType } from "../../raft/conf-change.ts";
import { encodeMemberContext, encodePromoteContext } from "../../state/membership/membership.ts";
import { isRelatedCluster } from "../../storage/restore/restored-ids.ts";
import { clusterAtEnd, membersText, newClusterOf } from "./members.ts";

function member(id: number, isLearner = false) {
  return { id: BigInt(id), name: "", peerUrls: [`http://m${id}:1`], clientUrls: [], isLearner };
}

test("a restore has the voters at the end of the backup, not those of its snapshot", async () => {
  const { addLearnerNode, addNode, removeNode } = ConfChangeType;
  const changes = [
    { type: removeNode, nodeId: 2n, context: new Uint8Array(0) },
    { type: addLearnerNode, nodeId: 3n, context: encodeMemberContext(member(3, true)) },
    { type: addNode, nodeId: 3n, context: encodePromoteContext(3n) },
    { type: addLearnerNode, nodeId: 4n, context: encodeMemberContext(member(4, true)) },
    // The cluster has refused this one, because a removed id never returns.
    { type: addNode, nodeId: 2n, context: encodeMemberContext(member(2)) },
  ];
  const entries = changes.map((change, at) => {
    const data = encodeConfChangeToBytes({ ...change, id: 1n });
    return { index: at + 1, term: 1, type: 1, data };
  });
  const value = { memberID: 3n, memberAttributes: { name: "c", clientUrls: [] } };
  const request = { case: "clusterMemberAttrSet", value } as const;
  const data = encodeInternalRaftRequestToBytes({ ...createInternalRaftRequest(), request });
  entries.push({ index: entries.length + 1, term: 1, type: 0, data });
  const batch = { entries, effects: [], revision: 0, timeMs: 0, completeMs: 0, isLive: true };
  const repository = {
    async *readEach() {
      yield ["changes", encodeBatch(batch)];
    },
  } as unknown as Repository;
  const backup = backupOf(1, 2);
  const start = { members: [member(1), member(2)], hasAuth: false };
  const { members } = await clusterAtEnd({ repository, backup }, start);
  const cluster = newClusterOf(nodeCrypto, { clusterId: "c1", members }, null);
  assert.equal(membersText(cluster.members), "c=http://m3:1,http://m1:1");
  assert.deepEqual(cluster.members, [member(1), { ...member(3), name: "c" }]);
  assert.notEqual(cluster.clusterId, 0xc1n);
  assert.ok(isRelatedCluster("c1", cluster.clusterId));
});
