import assert from "node:assert/strict";
import { test } from "node:test";
import * as pb from "../../proto/gen/shardpb.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import { Layout } from "./layout.ts";
import { Placement, placementProblem } from "./placement.ts";

const A = 1n;
const B = 2n;
const C = 3n;
const D = 4n;
const E = 2n ** 64n - 1n;

/** One group on A, B and C, in a cluster that D and E have joined. */
function rig() {
  const backend = openMemoryBackend();
  const layout = new Layout(1, 3, [A, B, C]);
  const placement = new Placement(backend, layout);
  const apply = (fields: Partial<pb.PlacementChange>, members = [A, B, C, D, E]): void =>
    placement.apply({ ...pb.createPlacementChange(), ...fields }, members);
  return {
    placement,
    apply,
    reopened: () => new Placement(backend, layout),
    move: (epoch: number, target: bigint[]) => apply({ moves: [{ group: 0, epoch, target }] }),
    arrive: (epoch: number) => apply({ arrivals: [{ group: 0, epoch }] }),
  };
}

test("a move ends only with the arrival at its newest target, also after a restart", () => {
  const { placement, move, arrive, reopened } = rig();
  move(0, [D, B, C]);
  move(0, [A, B, D]);
  move(1, [E, B, C]);
  arrive(1);
  for (const each of [placement, reopened()]) {
    assert.deepEqual(each.moves.get(0), { group: 0, epoch: 2, from: [A, B, C], to: [E, B, C] });
    assert.deepEqual(each.holdersOf(0), [B, C, A, D, E]);
  }
  arrive(2);
  for (const each of [placement, reopened()]) {
    assert.deepEqual(each.replicasOf(0), [E, B, C]);
    assert.equal(each.moves.size, 0);
    assert.equal(each.epochOf(0), 2);
  }
});

test("another order of the same members changes only the preferred leader", () => {
  const { placement, move } = rig();
  move(0, [C, A, B]);
  assert.deepEqual(placement.replicasOf(0), [C, A, B]);
  assert.equal(placement.moves.size, 0);
});

test("no replica moves to a drained or removed member, and one member stays undrained", () => {
  const { placement, apply, move, reopened } = rig();
  apply({ start: { member: E, zone: "east" } });
  for (const member of [E, D, C, B, A]) apply({ drain: { member, isDrained: true } });
  assert.equal(reopened().isDrained(B), true);
  assert.equal(placement.isDrained(A), false);
  assert.equal(reopened().zoneOf(E), "east");
  assert.equal(placement.zoneOf(D), undefined);
  move(0, [A, B, D]);
  apply({ moves: [{ group: 0, epoch: 0, target: [A, B, 9n] }] }, [A, B, C, D]);
  assert.equal(placement.moves.size, 0);
  assert.equal(reopened().zoneOf(E), undefined);
});

test("a group does not shrink to a quorum that needs a removed member", () => {
  const { placement, apply } = rig();
  apply({ moves: [{ group: 0, epoch: 0, target: [A, B] }] }, [A, C]);
  assert.equal(placement.moves.size, 0);
});

test("a member is needed while any configuration that the group may have depends on it", () => {
  const { placement, move, arrive } = rig();
  const without = (lost: bigint) => (id: bigint) => id !== lost;
  assert.equal(placement.canLose(A, without(D)), true);
  assert.equal(placement.canLose(A, without(B)), false);
  move(0, [A, B, D]);
  move(1, [A, B, E]);
  assert.equal(placement.canLose(A, without(D)), false);
  arrive(2);
  assert.equal(placement.canLose(A, without(D)), true);
});

test("a change that could not be applied is kept out of the log", () => {
  const problemOf = (group: number, target: bigint[]): string | null =>
    placementProblem({ ...pb.createPlacementChange(), moves: [{ group, epoch: 0, target }] });
  assert.equal(problemOf(0, [A]), null);
  for (const problem of [problemOf(0, []), problemOf(0, [A, A])]) {
    assert.equal(problem, "invalid placement");
  }
});
