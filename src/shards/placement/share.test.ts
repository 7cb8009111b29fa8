import assert from "node:assert/strict";
import { test } from "node:test";
import * as pb from "../../proto/gen/shardpb.ts";
import { member } from "../../replica/repair/testing/rig.ts";
import type { ClusterMember } from "../../state/membership/membership.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import { Layout } from "../protocol/layout.ts";
import { Placement } from "../protocol/placement.ts";
import { missingShare } from "./share.ts";

/** Member 9 has joined `others`. By default there is one shard, on the members 1, 2 and 3. */
interface Case {
  readonly layout?: Layout;
  readonly others?: readonly number[];
  readonly own?: Partial<ClusterMember>;
  readonly changes?: readonly Partial<pb.PlacementChange>[];
  readonly status?: { readonly voters: bigint[]; readonly isMoving: boolean };
  readonly absent?: bigint;
  readonly unstarted?: bigint;
}

function waitOf(given: Case): string {
  const { layout = new Layout(1, 3, [1n, 2n, 3n]), others = [1, 2, 3], changes = [] } = given;
  const members = [...others.map((n) => member(n)), member(9, given.own)];
  const ids = members.map(({ id }) => id);
  const placement = new Placement(openMemoryBackend(), layout);
  const starts = ids
    .filter((id) => id !== given.unstarted)
    .map((id) => ({ start: { member: id, zone: "" } }));
  for (const change of [...starts, ...changes])
    placement.apply({ ...pb.createPlacementChange(), ...change }, ids);
  const isReachable = (id: bigint): boolean => id !== given.absent && id !== 9n;
  const { routing } = layout;
  return (
    missingShare({
      memberId: 9n,
      members,
      placement,
      routing,
      isReachable,
      statusOf: () => given.status,
    }) ?? "ready"
  );
}

const move = (target: bigint[], epoch = 0) => ({ moves: [{ group: 0, epoch, target }] });
const drain = (id: bigint) => ({ drain: { member: id, isDrained: true } });
const ARRIVAL = { arrivals: [{ group: 0, epoch: 1 }] };
const MOVED = [move([2n, 3n, 9n]), ARRIVAL];
const VOTING = { voters: [9n], isMoving: false };
const JOINT = { voters: [9n], isMoving: true };
const THREE_GROUPS = new Layout(6, 3, [1n, 2n, 3n]);

const CASES: readonly (readonly [string, string, Case])[] = [
  ["no replica is due", "ready", {}],
  ["it has not applied its addition", "still joining", { own: { id: 8n } }],
  ["it has not announced its zone", "still joining", { unstarted: 9n }],
  ["it is a new learner", "not been promoted", { own: { isLearner: true } }],
  ["it is a spare", "ready", { own: { isLearner: true, isDemoted: true } }],
  ["its former id is still listed", "6 shards", { layout: THREE_GROUPS, others: [2, 3] }],
  ["that group has no quorum", "1 shards", { others: [2, 3], absent: 2n }],
  [
    "another member gets that replica",
    "1 shards",
    { others: [2, 3, 4], changes: [move([2n, 3n, 4n])] },
  ],
  [
    "another member has got it",
    "ready",
    { others: [2, 3, 4], changes: [move([2n, 3n, 4n]), ARRIVAL] },
  ],
  ["it is drained", "ready", { others: [2, 3], changes: [drain(9n)] }],
  ["a move to it is due", "shards", { layout: new Layout(3, 3, [1n, 2n, 3n]) }],
  ["an absent member delays that move", "ready", { layout: THREE_GROUPS, absent: 2n }],
  ["a split is due first", "4 shards", { layout: new Layout(4, 1, [1n]), others: [1] }],
  ["a move to it runs", "1 shards", { changes: [move([2n, 3n, 9n])], status: VOTING }],
  ["a move between others runs", "ready", { others: [1, 2, 3, 4], changes: [move([2n, 3n, 4n])] }],
  ["its replica is missing", "1 shards", { changes: MOVED }],
  [
    "its replica does not vote",
    "1 shards",
    { changes: MOVED, status: { ...VOTING, voters: [2n] } },
  ],
  ["its replica is in joint consensus", "1 shards", { changes: MOVED, status: JOINT }],
  ["its replica votes", "ready", { changes: MOVED, status: VOTING, absent: 2n }],
  ["its group will move on", "ready", { changes: [...MOVED, drain(2n)], status: VOTING }],
  ["its group moves on", "ready", { changes: [...MOVED, move([1n, 3n, 9n], 1)], status: JOINT }],
];
for (const [when, expected, given] of CASES) {
  test(`a member that has joined ${expected === "ready" ? "is ready" : "waits"} if ${when}`, () => {
    assert.match(waitOf(given), new RegExp(expected, "u"));
  });
}
