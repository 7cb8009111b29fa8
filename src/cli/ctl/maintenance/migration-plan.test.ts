import assert from "node:assert/strict";
import { test } from "node:test";
import { type MemberFacts, migrationPlan } from "./migration-plan.ts";

const ETCD: MemberFacts = {
  name: "a",
  version: "3.6.16",
  storageVersion: "3.6.0",
  isLeader: false,
  isDowngrading: false,
  errors: [],
  features: null,
};

test("the plan skips Skein members, replaces the leader last, and keeps the old release", () => {
  const skein = { ...ETCD, name: "c", version: "3.7.1", features: [] };
  const plan = migrationPlan([{ ...ETCD, isLeader: true }, { ...ETCD, name: "b" }, skein]);
  const steps = [...plan.text.matchAll(/Stop (\w) .* Start (.*) with/gu)].map(
    ([, name, program]) => `${name} ${program}`,
  );
  assert.deepEqual(steps, ["b skein", "a skein", "b etcd 3.6", "c etcd 3.6", "a etcd 3.6"]);
  assert.equal(plan.isBlocked, false);
});

test("the plan names each blocker", () => {
  const cases = [
    ["b is down", /b is down/u],
    [{ ...ETCD, version: "3.5.35" }, /3\.6 or 3\.7 first/u],
    [{ ...ETCD, errors: ["alarm:NOSPACE"] }, /NOSPACE/u],
    [{ ...ETCD, isDowngrading: true }, /downgrade cancel/u],
  ] as const;
  for (const [report, pattern] of cases) {
    const plan = migrationPlan([ETCD, report]);
    assert.equal(plan.isBlocked, true);
    assert.match(plan.text, pattern);
  }
});

test("the way back begins by disabling Skein's features", () => {
  const { text } = migrationPlan([{ ...ETCD, features: ["delete-denial"] }]);
  assert.match(text, /Back to etcd:\n {2}1\. .*feature disable delete-denial/u);
});
