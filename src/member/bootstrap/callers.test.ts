import assert from "node:assert/strict";
import { test } from "node:test";
import { sendRequest } from "../../consensus/transport/http-client.ts";
import { identityFields } from "../../consensus/transport/identity.ts";
import { member, RepairRig } from "../../replica/repair/testing/rig.ts";
import type { ClusterMember } from "../../state/membership/membership.ts";
import { listenForMembers } from "./callers.ts";

function heard(callers: readonly ClusterMember[], atMs: number, patienceMs: number) {
  const rig = new RepairRig();
  for (const { id: memberId, peerUrls } of callers) {
    const fields = identityFields({
      memberId,
      peerUrls,
      clusterId: 0xc1n,
      serverVersion: "3.7.0",
      voters: () => "1,a",
    });
    const request = {
      url: "http://m1:2380",
      method: "GET",
      path: "/raft",
      fields,
      timeoutMs: 100,
    } as const;
    rig.clock.startTimer(atMs, () => sendRequest(rig.platform, request, () => {}));
  }
  const members = rig.run(listenForMembers(rig.routine, rig.peerPort, patienceMs));
  return { members, endMs: rig.clock.monotonicMs() };
}

test("a member listens until the end of the round in which a peer gives its URLs", () => {
  const caller = { id: 2n, clusterId: "c1", peerUrls: ["http://m2:2380"], voters: [1n, 10n] };
  const callers = [member(2), member(2), member(3, { peerUrls: [] })];
  assert.deepEqual(heard(callers, 1200, 5000), { members: [caller], endMs: 1500 });
  assert.deepEqual(heard(callers, 1200, 0), { members: [], endMs: 500 });
});

test("it remembers at most 16 callers", () => {
  const many = Array.from({ length: 20 }, (_, at) => member(at + 2));
  assert.equal(heard(many, 10, 0).members.length, 16);
});
