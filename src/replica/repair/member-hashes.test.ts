import assert from "node:assert/strict";
import { test } from "node:test";
import { TermHistory } from "../../consensus/group/term-history.ts";
import {
  collectHashes,
  hashTimeoutMs,
  judge,
  mayRepair,
  type MemberHash,
  suspectsOf,
} from "./member-hashes.ts";
import { FORK, HISTORY, member, RepairRig } from "./testing/rig.ts";

/**
 * Each word is a member: its hash, or `-` if it is silent. Letters make it a copy (c), etcd (e),
 * forked (f), a learner (l), or compacted at another revision (r).
 */
function cluster(text: string) {
  const words = text.split(" ");
  const members = words.map((word, at) => member(at + 1, { isLearner: word.includes("l") }));
  const hashes = words.flatMap((word, at): MemberHash[] => {
    const isCopy = word.includes("c");
    const history = word.includes("f") ? FORK : HISTORY;
    const own = { id: 0n, clusterId: 0n, isLeader: false, databaseBytes: 0, isCopy, history };
    const reporter = word.includes("e") ? null : own;
    const hash = Number(word[0]);
    const compactRevision = Number(word.includes("r"));
    return word.startsWith("-") ? [] : [{ member: members[at]!, hash, compactRevision, reporter }];
  });
  return { members, hashes };
}

test("only a majority of voters with their own state decides whose hash is right", () => {
  for (const [text, expected] of [
    ["1 1 -", "confirmed"],
    ["1 1e 2r", "confirmed"],
    ["1c 1c 1 -l", "confirmed"],
    ["1c 1 -", "unconfirmed"],
    ["1 - - 1l", "unconfirmed"],
    ["1 1 2", "majority, alarms: "],
    ["1 1e 2e", "majority, alarms: 3"],
    ["2 1 1", "outvoted, alarms: 1"],
    ["2 1 1 2l 2l", "outvoted, alarms: 1"],
    ["2 1 1c", "undecided, alarms: 0"],
    ["2 1 1 -", "undecided, alarms: 0"],
    ["2 1 - 1l", "undecided, alarms: 0"],
    ["1 2 3", "undecided, alarms: 0"],
  ] as const) {
    const { members, hashes } = cluster(text);
    const verdict = judge(members, hashes[0]!, hashes.slice(1));
    if (verdict.kind === "agreed")
      assert.equal(verdict.isConfirmed ? "confirmed" : "unconfirmed", expected, text);
    else assert.equal(`${verdict.kind}, alarms: ${suspectsOf(verdict, 1n).join()}`, expected, text);
  }
});

test("intact keys are replaced only after the same log, and if no alarm is expected", () => {
  const { config } = new RepairRig();
  const gate = (name: string) => ({ featureGates: { ...config.featureGates, [name]: true } });
  for (const [text, flags, expected] of [
    ["1 1", {}, true],
    ["1f 1e", { selfRepair: "on" }, false],
    ["1 1e", {}, false],
    ["1 1e", { selfRepair: "on", corruptCheckTimeMs: 1 }, true],
    ["1 1", { corruptCheckTimeMs: 1 }, false],
    ["1 1", gate("CompactHashCheck"), false],
    ["1 1", gate("InitialCorruptCheck"), false],
  ] as const) {
    const { hashes } = cluster(text);
    assert.equal(
      mayRepair({ ...config, ...flags }, TermHistory.parse(HISTORY), hashes, hashes),
      expected,
      text,
    );
  }
});

test("a hash counts only if it comes from the member and the cluster that were asked", () => {
  const rig = new RepairRig();
  rig.peers = { 2: { id: 7n }, 3: { clusterId: 7n }, 4: { isEtcd: true, hash: 4 }, 5: { hash: 5 } };
  const collect = (numbers: number[]) =>
    rig.wait((done) => {
      const query = { clusterId: 0xc1n, revision: 9, timeoutMs: 1000 };
      collectHashes(
        rig.platform,
        numbers.map((n) => member(n)),
        query,
        (hashes, isComplete) => {
          if (isComplete) done(hashes.map(({ hash }) => hash).sort((a, b) => a - b));
        },
      );
    });
  assert.deepEqual(collect([1, 2, 3, 4, 5]), [4, 5]);
  assert.deepEqual(collect([]), []);
  assert.equal(hashTimeoutMs(7000, 5_000_000), 8000);
});
