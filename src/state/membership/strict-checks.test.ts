import assert from "node:assert/strict";
import { test } from "node:test";
import {
  refusalOfAdd,
  refusalOfPromotion,
  refusalOfRemoval,
  type VoterHealth,
} from "./strict-checks.ts";

/** One letter per voter, with ids from 1: `d` is down, `n` never started, others are healthy. */
function voters(letters: string): VoterHealth[] {
  return letters.split("").map((letter, at) => ({
    id: BigInt(at + 1),
    isStarted: letter !== "n",
    isConnected: letter === "f",
  }));
}

const ADD = [
  ["f", null, null],
  ["n", "notEnoughStarted", null],
  ["ff", null, null],
  ["fd", "unhealthyCluster", "unhealthyCluster"],
  ["fn", "notEnoughStarted", "unhealthyCluster"],
  ["fff", null, null],
  ["ffd", "unhealthyCluster", "unhealthyCluster"],
  ["ffn", "notEnoughStarted", "unhealthyCluster"],
  ["fffd", null, null],
  ["ffdd", "unhealthyCluster", "unhealthyCluster"],
  ["ffffd", null, null],
  ["fffdd", "unhealthyCluster", "unhealthyCluster"],
] as const;

for (const [cluster, voter, learner] of ADD) {
  test(`add to ${cluster}: ${voter ?? "a voter"}, ${learner ?? "a learner"}`, () => {
    assert.equal(refusalOfAdd(voters(cluster), false), voter);
    assert.equal(refusalOfAdd(voters(cluster), true), learner);
  });
}

const REMOVE = [
  ["f", 1n, "notEnoughStarted"],
  ["ff", 2n, null],
  ["fd", 1n, "unhealthyCluster"],
  ["fd", 2n, null],
  ["fn", 1n, "notEnoughStarted"],
  ["fn", 2n, null],
  ["fff", 1n, null],
  ["ffd", 1n, "unhealthyCluster"],
  ["ffd", 3n, null],
  ["fffd", 1n, null],
  ["ffffd", 1n, null],
  ["fffdd", 1n, "unhealthyCluster"],
] as const;

for (const [cluster, id, expected] of REMOVE) {
  test(`remove ${id} from ${cluster}: ${expected ?? "yes"}`, () => {
    const all = voters(cluster);
    const isDown = !all.find((voter) => voter.id === id)!.isConnected;
    assert.equal(refusalOfRemoval(all, id, isDown), expected);
  });
}

test("a learner is promoted when enough have started to be its peers", () => {
  assert.equal(refusalOfPromotion(voters("f")), null);
  assert.equal(refusalOfPromotion(voters("fnn")), "notEnoughStarted");
  assert.equal(refusalOfPromotion(voters("ffn")), null);
});
