import assert from "node:assert/strict";
import { test } from "node:test";
import { repairObstacle } from "./repair-planner.ts";
import { member } from "./testing/rig.ts";

/** The obstacle for member 2. Each text has the words that describe one member, from id 1 on. */
function obstacleAmong(
  states: readonly string[],
  { countsCopies = true, waitsForAll = true, hasYielded = false } = {},
): string {
  const all = states.map((state, at) => {
    const is = (word: string): boolean => state.includes(word);
    const own = member(at + 1, { isLearner: is("learner") });
    const plain = { id: own.id, clusterId: 1n, isLeader: false, databaseBytes: 0, history: "" };
    const reporter = is("etcd") ? null : { ...plain, isCopy: is("copy"), isDamaged: is("damaged") };
    const gaps = is("gaps") ? [{ after: { main: 2, sub: 0 }, before: { main: 5, sub: 0 } }] : [];
    return { is, member: own, reporter, gaps, hash: Number(is("differs")), compactRevision: 0 };
  });
  const up = all.filter(({ is }) => !is("down"));
  const obstacle = repairObstacle({
    ownId: 2n,
    members: all.map((each) => each.member),
    present: up.filter((each) => each.member.id !== 2n),
    hashes: up.filter(({ is }) => !is("no hash")),
    countsCopies,
    waitsForAll,
    hasYielded,
  });
  return obstacle ?? "none";
}

for (const [expected, ...states] of [
  [/none/u, "well", "damaged", "well"],
  [/none/u, "etcd", "damaged", "well"],
  [/none/u, "well", "damaged learner"],
  [/none/u, "well", "damaged", "well", "down learner"],
  [/m3 is down/u, "well", "damaged", "down", "well", "well"],
  [/too few/u, "well", "damaged", "learner"],
  [/m3 is down/u, "well", "damaged", "down", "learner"],
  [/intact database/u, "etcd", "damaged", "damaged"],
  [/one hash/u, "well", "damaged", "differs"],
  [/one hash/u, "etcd", "damaged", "etcd", "differs learner"],
  [/one hash/u, "well", "damaged", "damaged, no hash"],
  [/one hash/u, "well", "damaged, no hash", "copy"],
  [/none/u, "well", "damaged, gaps", "copy"],
  [/none/u, "well", "damaged, gaps", "damaged, gaps"],
  [/m1 is repaired first/u, "damaged, gaps", "damaged, gaps", "well"],
  [/one hash/u, "well", "damaged, no hash", "damaged, gaps"],
  [/one hash/u, "well", "damaged, differs", "copy"],
  [/none/u, "well", "damaged", "damaged"],
  [/m1 is repaired first/u, "damaged", "damaged", "well"],
  [/none/u, "damaged", "damaged, no hash", "well"],
] as const) {
  test(`the obstacle to a repair is ${expected} among: ${states.join("; ")}`, () => {
    assert.match(obstacleAmong(states), expected);
  });
}

test("a member that has long let another one go first goes itself", () => {
  assert.equal(obstacleAmong(["damaged", "damaged", "well"], { hasYielded: true }), "none");
});

test("a copy does not count where no checksum proves the damage", () => {
  assert.match(obstacleAmong(["well", "well", "copy"], { countsCopies: false }), /one hash/u);
});

for (const [expected, ...states] of [
  [/none/u, "well", "damaged", "down", "well", "well"],
  [/none/u, "well", "damaged learner", "down", "well"],
  [/m3 is down/u, "well", "damaged", "down", "learner"],
  [/m3 is down/u, "well", "damaged", "down", "well"],
  [/m3 is down/u, "well", "damaged", "down", "down", "well"],
  [/one hash/u, "well", "damaged", "down", "differs", "well"],
  [/m1 is repaired first/u, "damaged", "damaged", "down", "well", "well"],
] as const) {
  test(`after the wait, the obstacle is ${expected} among: ${states.join("; ")}`, () => {
    assert.match(obstacleAmong(states, { waitsForAll: false }), expected);
  });
}
