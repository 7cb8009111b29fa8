import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../base/prng.ts";
import { Layout } from "../protocol/layout.ts";
import { planMoves, type PlanMember, type PlanGroup } from "./planner.ts";

const SEED = Number(process.env["SEED"] ?? 1);

/** Members 1 to `count`, all up, but for `changes`. */
function membersOf(count: number, changes: Record<number, Partial<PlanMember>> = {}): PlanMember[] {
  return Array.from({ length: count }, (_, at) => {
    return { id: BigInt(at + 1), zone: "", health: "up", isDrained: false, ...changes[at + 1] };
  });
}

/** The first placement on members 1 to `members`. */
function created(groups: number, members: number, replicas = 3): (readonly bigint[])[] {
  const ids = membersOf(members).map(({ id }) => id);
  const layout = new Layout(groups, replicas, ids);
  return Array.from({ length: groups }, (_, group) => layout.firstReplicasOf(group));
}

function planOne(members: PlanMember[], replicas: bigint[], target?: bigint[]) {
  return planMoves({ replicasWanted: 3, members, groups: [{ replicas, target }] }).get(0);
}

/** Plans until nothing is left to do. Each move takes one or more rounds. */
function settle(first: (readonly bigint[])[], members: PlanMember[], replicasWanted = 3) {
  const prng = new Prng(SEED);
  let groups: PlanGroup[] = first.map((replicas) => ({ replicas, target: undefined }));
  let copies = 0;
  for (let round = 0; round < 5000; round += 1) {
    const planned = planMoves({ replicasWanted, members, groups });
    groups = groups.map(({ replicas, target }, at) => ({
      replicas,
      target: planned.get(at) ?? target,
    }));
    if (groups.every(({ target }) => target === undefined)) {
      const placed = groups.map(({ replicas }) => replicas);
      const countIn = (ids: bigint[]) =>
        members.map(({ id }) => ids.filter((each) => each === id).length);
      const leaders = countIn(placed.map(([leader]) => leader!));
      return { placed, copies, leaders, loads: countIn(placed.flat()) };
    }
    const added = ({ replicas, target = [] }: PlanGroup) =>
      target.filter((id) => !replicas.includes(id));
    const receivers = groups.flatMap(added);
    assert.equal(new Set(receivers).size, receivers.length, "one replica at a time");
    groups = groups.map((group) => {
      if (group.target === undefined || prng.chance(0.3)) return group;
      copies += added(group).length;
      return { replicas: group.target, target: undefined };
    });
  }
  return assert.fail("the planner never ends");
}

test("new members get an equal share, with no more copies than that needs", () => {
  const { loads, leaders, copies } = settle(created(128, 3), membersOf(6));
  assert.deepEqual(loads, [64, 64, 64, 64, 64, 64]);
  assert.equal(copies, 3 * 64);
  assert.ok(Math.max(...leaders) - Math.min(...leaders) <= 2, String(leaders));
});

test("a member that is away keeps its groups, and one that is down or drained loses them", () => {
  const loadsWith = (change: Partial<PlanMember>) =>
    settle(created(12, 4), membersOf(4, { 2: change })).loads;
  assert.deepEqual(loadsWith({ health: "away" }), [9, 9, 9, 9]);
  assert.deepEqual(loadsWith({ health: "down" }), [12, 0, 12, 12]);
  assert.deepEqual(loadsWith({ isDrained: true }), [12, 0, 12, 12]);
});

test("without a spare member, a group shrinks for a drain or removal, not for a failure", () => {
  assert.deepEqual(planOne(membersOf(3, { 3: { isDrained: true } }), [1n, 2n, 3n]), [1n, 2n]);
  assert.deepEqual(planOne(membersOf(2), [1n, 2n, 3n]), [1n, 2n]);
  assert.equal(planOne(membersOf(3, { 3: { health: "down" } }), [1n, 2n, 3n]), undefined);
  const waiting = membersOf(4, { 3: { isDrained: true }, 4: { health: "down" } });
  assert.equal(planOne(waiting, [1n, 2n, 3n]), undefined);
  assert.deepEqual(settle(created(4, 1), membersOf(3)).loads, [4, 4, 4]);
});

test("a move to a member that is down gets another target, which may be where it began", () => {
  const moving = (members: PlanMember[]) => planOne(members, [1n, 2n, 3n], [1n, 2n, 4n]);
  assert.equal(moving(membersOf(5, { 4: { health: "away" } })), undefined);
  assert.deepEqual(moving(membersOf(4, { 4: { health: "down" } })), [1n, 2n, 3n]);
  const lost = membersOf(5, { 3: { health: "down" }, 4: { health: "down" } });
  assert.deepEqual(moving(lost), [1n, 2n, 5n]);
});

test("a group does not shrink to members that have no quorum", () => {
  const drained = { isDrained: true };
  assert.deepEqual(planOne(membersOf(3, { 3: drained }), [1n, 9n, 2n], [1n, 9n, 3n]), [1n, 3n]);
  assert.equal(
    planOne(membersOf(3, { 2: { health: "away" }, 3: drained }), [1n, 2n, 3n]),
    undefined,
  );
});

test("a group without a quorum holds up no other, and the weakest group goes first", () => {
  const down = { health: "down" } as const;
  const members = membersOf(5, { 1: down, 2: down, 3: { isDrained: true } });
  const groups = [
    { replicas: [1n, 2n, 3n], target: [2n, 3n, 5n] },
    { replicas: [3n, 4n], target: undefined },
    { replicas: [1n, 3n, 4n], target: undefined },
    { replicas: [3n], target: undefined },
  ];
  const planned = planMoves({ replicasWanted: 3, members, groups });
  assert.deepEqual([...planned], [[3, [5n]]]);
});

test(`any cluster ends with full groups in as many zones as possible (SEED=${SEED})`, () => {
  const prng = new Prng(SEED);
  for (let run = 0; run < 100; run += 1) {
    const replicas = prng.between(1, 5);
    const count = prng.between(1, 9);
    const zones = prng.below(5);
    const members = membersOf(count).map((member, at) => {
      const zone = zones === 0 ? "" : `z${prng.below(zones)}`;
      return { ...member, zone, isDrained: at > 0 && prng.chance(0.2) };
    });
    const first = created(prng.between(1, 20), prng.between(1, count), replicas);
    const { placed, loads } = settle(first, members, replicas);
    const usable = members.filter(({ isDrained }) => !isDrained);
    const zonesIn = (some: PlanMember[]) => new Set(some.map(({ id, zone }) => zone || id)).size;
    for (const ids of placed) {
      const holders = usable.filter(({ id }) => ids.includes(id));
      const size = Math.min(replicas, usable.length);
      assert.equal(ids.length, size);
      assert.equal(holders.length, size);
      assert.equal(zonesIn(holders), Math.min(size, zonesIn(usable)));
    }
    for (const peers of Map.groupBy(usable, ({ zone }) => zone).values()) {
      const own = peers.map(({ id }) => loads[Number(id) - 1]!);
      assert.ok(Math.max(...own) - Math.min(...own) <= 1, String(own));
    }
  }
});
