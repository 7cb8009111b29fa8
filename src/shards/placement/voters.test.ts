import assert from "node:assert/strict";
import { test } from "node:test";
import { planVoters, type VoterCandidate } from "./voters.ts";

const ROLES = { v: "voter", s: "spare", l: "learner" } as const;

/**
 * The steps until nothing is left to do, as `+4 -1`. Each word of `cluster` is a member: its role,
 * `?` if it is away, `!` if down, `~` if drained, `*` if it leads, and a digit for its zone.
 */
function steps(cluster: string): string {
  let members = cluster.split(" ").map((word, at): VoterCandidate => {
    const health = word.includes("!") ? "down" : word.includes("?") ? "away" : "up";
    const role = ROLES[word[0] as "v"];
    const zone = word.replace(/\D/gu, "");
    const flags = { isDrained: word.includes("~"), isLeader: word.includes("*") };
    return { id: BigInt(at + 1), role, zone, health, ...flags };
  });
  const taken: string[] = [];
  for (let change; taken.length < 10 && (change = planVoters(members)) !== null;) {
    const { id, kind } = change;
    const role = kind === "promote" ? "voter" : "spare";
    members = members.map((member) => (member.id === id ? { ...member, role } : member));
    taken.push(`${kind === "promote" ? "+" : "-"}${id}`);
  }
  return taken.join(" ");
}

test("three or five members vote, and the leader stays one of them", () => {
  assert.equal(steps("v*"), "");
  assert.equal(steps("v* v"), "");
  assert.equal(steps("v* v v"), "");
  assert.equal(steps("v* v v v v s"), "");
  assert.equal(steps("v* v v v"), "-2");
  assert.equal(steps("v* v v v?"), "-4");
  assert.equal(steps("v* v v v v v v"), "-2 -3");
  assert.equal(steps("v* v v s s"), "+4 +5");
});

test("a member that was added as a learner is left to the operator", () => {
  assert.equal(steps("v* v v! l l"), "");
});

test("a voter that is down or drained is replaced, after the promotion of another", () => {
  assert.equal(steps("v* v v? s"), "");
  assert.equal(steps("v* v v! s"), "+4 -3");
  assert.equal(steps("v*~ v v s"), "+4 -1");
  assert.equal(steps("v* v v! s?"), "");
  assert.equal(steps("v* v v v~ v!"), "-5 -4");
});

test("voters spread over the zones", () => {
  assert.equal(steps("v*1 v1 v2 s3"), "+4 -2");
  assert.equal(steps("v*1 v1 v2 s2"), "");
  assert.equal(steps("v*1 v1 v1 v2 v2 s2 s3"), "+7 -2");
});
