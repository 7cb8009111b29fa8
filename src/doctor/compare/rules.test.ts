import assert from "node:assert/strict";
import { test } from "node:test";
import { commandLines } from "../commands.ts";
import { diagnose } from "../diagnosis.ts";
import type { Facts } from "../facts.ts";
import { factsOf, latency, MB, type Patch, spaceOf } from "../testing/facts.ts";
import { filled, FINDINGS } from "../texts.ts";
import { membersToHash } from "./hash-plan.ts";
import { divergence, uncompared } from "./rules.ts";

const IDS = ["a", "b", "c", "d", "e"];
const LEARNER: Patch = { isLearner: true };

function withRevisions(revisions: readonly number[], patches: Patch[] = []): Facts {
  const gaps = revisions.flatMap((high, ahead) =>
    revisions.flatMap((low, behind) =>
      high > low ? { ahead: IDS[ahead]!, behind: IDS[behind]!, revisions: high - low } : [],
    ),
  );
  const members = revisions.map((_, at) => patches[at] ?? {});
  return factsOf(members, { revisions: { gaps, matched: [] }, hashes: "skipped" });
}

function withHashes(hashes: readonly number[], patches: Patch[] = []): Facts {
  const byMember = Object.fromEntries(hashes.map((hash, at) => [IDS[at]!, hash]));
  const members = Array.from(
    { length: Math.max(hashes.length, patches.length) },
    (_, at) => patches[at] ?? {},
  );
  return factsOf(members, { hashes: { revision: 900, byMember } });
}

function summary(facts: Facts): string {
  const { findings } = diagnose(facts, spaceOf());
  return findings
    .map(({ id, values }) => `${id} ${(values["name"] as string) ?? ""}`.trim())
    .join(", ");
}

test("a minority is named, and otherwise the doctor says that it cannot tell", () => {
  const alarm: Patch = { state: { errors: ["memberID:12 alarm:CORRUPT"] } };
  const undecided: Patch = { state: { errors: ["alarm:CORRUPT"] } };
  const cases: [string, Facts][] = [
    ["", withHashes([1, 1, 1])],
    ["diverged c", withRevisions([875, 875, 855])],
    ["diverged-ahead a", withRevisions([875, 855, 855])],
    ["diverged-cluster", withRevisions([875, 865, 855])],
    ["diverged-cluster, two-voters", withRevisions([875, 855])],
    ["diverged b", withRevisions([875, 855], [{}, LEARNER])],
    ["diverged-cluster", { ...withRevisions([875, 875, 855]), listError: "x" }],
    ["diverged d, diverged e", withRevisions([9, 9, 9, 8, 7])],
    ["diverged-ahead e", withRevisions([9, 9, 9, 8, 10])],
    ["diverged-hash a", withHashes([2, 1, 1])],
    ["diverged-cluster", withHashes([1, 1, 2, 2])],
    ["diverged-cluster", withHashes([1, 1, 2], [{}, {}, {}, {}, {}])],
    // The alarm names nobody, and the majority may only have copied a wrong database.
    ["corrupt-cluster, diverged-cluster", withHashes([2, 1, 1], [undecided])],
    ["corrupt c, diverged c", withRevisions([9, 9, 8], [alarm])],
    ["corrupt-cluster, diverged a", withRevisions([8, 9, 9], [alarm])],
    ["corrupt-cluster, diverged-ahead c", withRevisions([8, 8, 9], [alarm])],
  ];
  for (const [expected, facts] of cases) assert.equal(summary(facts), expected);
});

test("the remedy saves the member's data, and leaves its removal to a person", () => {
  const { id, values, steps } = divergence(withRevisions([875, 875, 855]))[0]!;
  assert.match(filled(FINDINGS[id][0], values, String), /^The data of c .* lacks 20 or more/);
  assert.deepEqual(commandLines(steps, { flags: {}, inEnvironment: [] }), [
    "skeinctl snapshot save diverged-c.db --endpoints=c:1",
    "# skeinctl member remove c --endpoints=a:1,b:1",
  ]);
});

test("in every cluster of up to five, only what a majority has surpassed may be removed", () => {
  for (let size = 2; size <= 5; size++) {
    for (let digits = 0; digits < 3 ** size; digits++) {
      const revisions = Array.from({ length: size }, (_, at) => Math.floor(digits / 3 ** at) % 3);
      const highest = Math.max(...revisions);
      const hasMajority = 2 * revisions.filter((each) => each === highest).length > size;
      const findings = divergence(withRevisions(revisions));
      const removals = findings
        .flatMap(({ steps }) => steps)
        .filter(({ words }) => words[1] === "remove");
      const expected = hasMajority ? IDS.filter((_, at) => revisions[at]! < highest) : [];
      const name = revisions.join();
      assert.equal(findings.length > 0, new Set(revisions).size > 1, name);
      assert.deepEqual(
        removals.map(({ words }) => words[2]),
        expected,
        name,
      );
      for (const { needsDecision } of removals) assert.ok(needsDecision, name);
    }
  }
});

test("what was not compared is listed", () => {
  const unmatched = { revisions: { gaps: [], matched: ["a", "b"] } };
  const cases: [string, Facts][] = [
    ["", factsOf()],
    ["", factsOf([{}], { hashes: "fewer than two voters answer" })],
    ["", factsOf(undefined, unmatched)],
    ["hashes", factsOf(undefined, { hashes: "too large" })],
    ["hashes-untried", factsOf(undefined, { hashes: null })],
    ["revisions hashes", factsOf(undefined, { ...unmatched, hashes: "too large" })],
    ["learner-hashes", withHashes([1, 1], [{}, {}, LEARNER])],
  ];
  for (const [expected, facts] of cases) {
    assert.equal(
      uncompared(facts)
        .map(({ id }) => id)
        .join(" "),
      expected,
    );
  }
});

test("a large or troubled cluster is hashed only on request, and the leader last", () => {
  const third = (patch: Patch): Facts => factsOf([{}, {}, patch]);
  const cases: [string, Facts, byDefault: RegExp, onRequest: RegExp][] = [
    ["well", factsOf(), /^bca$/, /^bca$/],
    ["with a learner", third(LEARNER), /^ba$/, /^ba$/],
    ["mixed", third({ vitals: { isSkein: true } }), /^bca$/, /^bca$/],
    ["at the limit", third({ state: { inUseBytes: 256 * MB } }), /^bca$/, /^bca$/],
    ["large", third({ state: { inUseBytes: 257 * MB } }), /over 256 MB.*--hash/, /^bca$/],
    ["lagging", third({ state: { lagEntries: 100 } }), /problems.*--hash/, /^bca$/],
    ["slow", third({ vitals: { commit: latency([4, 101]) } }), /problems/, /^bca$/],
    ["silent", third({ contact: "silent", state: null }), /problems/, /^ba$/],
    ["full", third({ state: { errors: ["alarm:NOSPACE"] } }), /problems/, /^bca$/],
    ["refusing", third({ state: { errors: ["SEEDING: wait"] } }), /c refuses/, /c refuses/],
    ["hashing", third({ vitals: { runningHashes: 1 } }), /c is still/, /c is still/],
    ["sharded", factsOf(undefined, { spareReplicas: 1 }), /sharded/, /sharded/],
    ["alone", factsOf([{}]), /fewer/, /fewer/],
  ];
  const plan = (facts: Facts, isRequested: boolean): string => {
    const members = membersToHash(facts, isRequested);
    return typeof members === "string" ? members : members.map(({ id }) => id).join("");
  };
  for (const [name, facts, byDefault, onRequest] of cases) {
    assert.match(plan(facts, false), byDefault, name);
    assert.match(plan(facts, true), onRequest, name);
  }
});
