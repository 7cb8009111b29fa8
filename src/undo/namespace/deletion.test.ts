import assert from "node:assert/strict";
import { test } from "node:test";
import { compressed } from "../../kubernetes/testing/frames.ts";
import { json, TERMINATING } from "../../kubernetes/testing/objects.ts";
import { namespaceGoal, type Version } from "./deletion.ts";

const VALUES: Record<string, string> = {
  a: json("n"),
  t: json("n", TERMINATING),
  c: compressed(json("n", TERMINATING)),
  e: "k8s:enc:",
  p: "",
  x: "",
};

/**
 * A letter for each of the revisions 10, 20 …: active, terminating, compressed and terminating,
 * encrypted, empty, deleted.
 */
function versions(letters: string): Version[] {
  return Array.from(letters, (letter, at) => ({
    value: VALUES[letter]!,
    modRevision: 10 * (at + 1),
    createRevision: letter === "x" ? 0 : 10 * (letters.lastIndexOf("x", at) + 2),
  }));
}

test("the goal is the revision before the newest deletion began", () => {
  const cases: [source: string, cluster: string, revisions: number[] | null][] = [
    ["aattx", "", [29]],
    ["accx", "", [19]],
    ["ax", "", [19]],
    ["apx", "", [29]],
    ["at", "", [19]],
    ["atxatx", "", [49, 19]],
    ["eatx", "", [29]],
    // An interrupted undo has created the namespace again.
    ["atxa", "atxaa", [19]],
    // The source ends before the deletion.
    ["a", "", [Infinity]],
    ["e", "", [Infinity]],
    ["atxa", "atxatxa", [Infinity, 19]],
    ["a", "a", null],
    ["ttx", "", null],
    ["", "", null],
  ];
  for (const [source, cluster, revisions] of cases) {
    const goal = namespaceGoal(versions(source), versions(cluster).at(-1));
    assert.deepEqual(goal && [goal.revision, ...goal.earlier], revisions, `${source} ${cluster}`);
  }
});
