import assert from "node:assert/strict";
import { test } from "node:test";
import { Controls, type Side } from "./controls.ts";
import { type Fault, FAULTS } from "./faults.ts";
import { commandHints } from "./hints.ts";
import { prepareSecurity } from "./security.ts";
import { keysOf } from "./terminal.ts";
import { fakeSide } from "./testing/sides.ts";

function faultsAfter(input: string, sides: readonly Side[]): string {
  const controls = new Controls(sides, Object.keys(FAULTS) as Fault[]);
  for (const key of keysOf(input)) controls.press(key);
  const faulty = sides.flatMap(({ members }) => members).filter(({ fault }) => fault !== null);
  return faulty.map(({ ports, fault }) => `${fault} ${ports.name}`).join(", ");
}

for (const [rule, input, expected] of [
  ["the leaders are the first target", "k", "kill m2, kill e1"],
  [
    "a leader that is chosen by its number stands for the other leader",
    "2f",
    "freeze m2, freeze e1",
  ],
  ["a follower stands for a follower", "1c", "cut m1, cut e2"],
  ["a second follower stands for a second follower", "1c3s", "cut m1, stop m3, cut e2, stop e3"],
  ["the leader can be chosen again", "1lk", "kill m2, kill e1"],
  ["a member has one fault at a time", "1fk", "freeze m1, freeze e2"],
  ["a frozen leader no longer counts as the leader", "fk", "freeze m2, freeze e1"],
  ["a chosen member heals together with its counterpart", "1c3s1h", "stop m3, stop e3"],
  ["otherwise all members heal", "1c3slh", ""],
  ["a number without a member keeps the target", "17k", "kill m1, kill e2"],
  ["the arrow keys and End inject no fault", "\u001B[C\u001BOF\u001B[1;5C", ""],
] as const) {
  test(rule, () => {
    assert.equal(faultsAfter(input, [fakeSide("Skein", 3, 2), fakeSide("etcd", 3, 1)]), expected);
  });
}

test("a fault hits nobody while one side has no leader", () => {
  assert.equal(faultsAfter("k", [fakeSide("Skein", 3, 2), fakeSide("etcd", 3, 0)]), "");
});

test("of two members that claim to lead, the later term counts", () => {
  const side = fakeSide("Skein", 3, 1);
  side.members[2]!.status = { role: "leader", term: 3, revision: 1 };
  assert.equal(faultsAfter("k", [side]), "kill m3");
});

test("the hints avoid a faulty member, and suggest no put without a majority", async () => {
  const security = await prepareSecurity("", false);
  const options = { tool: "skeinctl", security, hasShards: false, hasKeys: true };
  const { members } = fakeSide("Skein", 3, 1);
  members[0]!.inject("cut");
  const hints = commandHints(members, options).join("\n");
  assert.match(hints, /--endpoints=127.0.0.1:20002,127.0.0.1:20003 put/);
  assert.doesNotMatch(hints, /20001|endpoint status/);
  members[1]!.inject("kill");
  assert.match(commandHints(members, options).join("\n"), /^The cluster has lost its majority.*$/);
});
