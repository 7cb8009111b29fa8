import assert from "node:assert/strict";
import { test } from "node:test";
import { field, json, pod, secret, stored } from "../../../../src/kubernetes/testing/objects.ts";
import type { Change } from "../history.ts";
import { isSurelyUndecodable, type Wrong, wrongObjects } from "./objects.ts";

function change(revision: number, key: string, value: string | null): Change {
  const numbers = { createRevision: revision, modRevision: revision, version: 1, lease: 0n };
  const kv = { ...numbers, key: Buffer.from(key), value: Buffer.from(value ?? "") };
  return { key, revision, sub: 0, kv: value === null ? null : kv };
}

const HISTORY = {
  changes: [
    change(2, "changed", "first"),
    change(3, "deleted", "first"),
    change(4, "changed", "second"),
    change(5, "deleted", null),
    change(6, "changed", "third"),
    change(7, "new", "first"),
    change(8, "changed", "after the cut"),
  ],
};
const LOST_SECONDS = { from: 5, to: 7 };

function wrongIn(found: Record<string, string>): Record<string, Wrong> {
  const values = new Map(Object.entries(found));
  const isLater = (value: string): boolean => value === "created again";
  return Object.fromEntries(wrongObjects(HISTORY, LOST_SECONDS, values, isLater));
}

test("an object may have any state from the lost seconds", () => {
  assert.deepEqual(wrongIn({ changed: "second" }), {});
  assert.deepEqual(wrongIn({ changed: "third", new: "first" }), {});
});

test("the judge tells how an object is wrong", () => {
  assert.deepEqual(wrongIn({}), { changed: "missing" });
  assert.deepEqual(wrongIn({ changed: "first" }), { changed: "outdated" });
  assert.deepEqual(wrongIn({ changed: "third", deleted: "first" }), { deleted: "revived" });
  assert.deepEqual(wrongIn({ changed: "thirb" }), { changed: "corrupt" });
  assert.deepEqual(wrongIn({ changed: "after the cut" }), { changed: "corrupt" });
  assert.deepEqual(wrongIn({ changed: "third", neu: "first" }), { neu: "corrupt" });
  assert.deepEqual(wrongIn({ changed: "created again" }), { changed: "later" });
});

const SECRET = secret("password");
const UNDECODABLE: Readonly<Record<string, readonly [value: string, sound: string]>> = {
  "another magic": [SECRET.replace("k8s", "k9s"), SECRET],
  "another version": [SECRET.replace("v1", "v5"), SECRET],
  "a short object": [SECRET.slice(0, -1), SECRET],
  "zeros in the metadata": [SECRET.replace("\n\x02db", "\0\0\0\0"), SECRET],
  "no metadata": [stored("Secret", field(3, field(1, "db"))), SECRET],
  "zeros in JSON": [json("a\0".repeat(2)).replaceAll("\\u0000", "\0"), json("a")],
  "a changed byte of a compressed value": ["\0k8s\x01abcd", "\0k8s\x01abce"],
};
for (const [name, [value, sound]] of Object.entries(UNDECODABLE)) {
  test(`a value with ${name} does not decode`, () => assert.ok(isSurelyUndecodable(value, sound)));
}

test("a changed string may decode, and an encrypted value is not judged", () => {
  assert.ok(!isSurelyUndecodable(pod("web", "shop:2"), pod("web", "shop:1")));
  assert.ok(!isSurelyUndecodable(json("b"), json("a")));
  assert.ok(!isSurelyUndecodable("k8s:enc:\0\0", "k8s:enc:aescbc"));
});
