import assert from "node:assert/strict";
import { test } from "node:test";
import { json, TERMINATING } from "../testing/objects.ts";
import { deletedByHand, namespaceGoal, type Version } from "./deletion.ts";

const VALUES: Record<string, string> = {
  a: json("n"),
  t: json("n", TERMINATING),
  e: "k8s:enc:",
  x: "",
};

/** One letter for each of the revisions 10, 20 …: active, terminating, encrypted or deleted. */
function versions(letters: string): Version[] {
  return Array.from(letters, (letter, at) => ({
    value: VALUES[letter]!,
    modRevision: 10 * (at + 1),
    createRevision: 10 * (letters.lastIndexOf("x", at) + 2),
  }));
}

test("the goal is the revision before the newest deletion began", () => {
  const cases: [source: string, cluster: string, revisions: number[] | null][] = [
    ["aattx", "", [29]],
    ["ax", "", [19]],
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

test("the deletion of an encrypted namespace is not guessed", () => {
  assert.throws(() => namespaceGoal(versions("aex")), /encrypted.* 10, 20, 30\. Add --to-revision/);
});

test("a deletion by hand is named with the last revision at which the object was whole", () => {
  const cases: [path: string, value: string, before: number | null][] = [
    ["secrets/shop/a", json("o"), 19],
    ["secrets/shop/a", "k8s:enc:", 19],
    ["secrets/shop/a", json("o", TERMINATING), 9],
    ["pods/shop/a", json("o", { ownerReferences: [] }), 19],
    ["pods/shop/a", json("o", { ownerReferences: [{ uid: "owner" }] }), null],
    ["services/specs/shop/a", json("o"), 19],
    ["services/endpoints/shop/a", json("o"), null],
    ["events/shop/a", json("o"), null],
    ["leases/shop/a", json("o"), null],
    ["secrets/shop-2/a", json("o"), null],
    ["minions/shop", json("o"), null],
    ["health", "", null],
  ];
  for (const [path, value, before] of cases) {
    const key = `/k/${path}`;
    const kv = { key, value, createRevision: 5, modRevision: 10, version: 2, lease: null };
    const expected = before === null ? [] : [{ key, before }];
    assert.deepEqual(deletedByHand([{ kv, revision: 20 }], "/k/", "shop"), expected, path + value);
  }
});
