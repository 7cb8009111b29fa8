import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../src/base/testing/bytes.ts";
import type { Change, History } from "./history.ts";
import { differenceAt, type Store } from "./judge.ts";
import { NO_USERS } from "./users.ts";

function put(key: string, revision: number, value = "true"): Change {
  const numbers = { createRevision: revision, modRevision: revision, version: 1, lease: 0n };
  return { key, revision, sub: 0, kv: { ...numbers, key: utf8(key), value: utf8(value) } };
}

const DELETION: Change = { key: "gone", revision: 4, sub: 0, kv: null };
const TRUTH: Store = {
  changes: [put("old", 2), put("gone", 3), DELETION, put("new", 5)],
  revision: 5,
  compacted: 4,
  leases: new Map([[7n, 60]]),
  users: NO_USERS,
};
const HISTORY: History = { changes: [...TRUTH.changes, put("later", 6)], states: [TRUTH] };
const COMPACTED = [put("old", 2), put("new", 5)];

test("the judge accepts the true state, before and after its compaction has finished", () => {
  assert.equal(differenceAt(HISTORY, 0, TRUTH), null);
  assert.equal(differenceAt(HISTORY, 0, { ...TRUTH, changes: COMPACTED }), null);
});

const WRONG: Readonly<Record<string, Partial<Store>>> = {
  "a lost old key": { changes: [put("new", 5)] },
  "a lost last change": { changes: [put("old", 2)] },
  "a put without its deletion": { changes: [put("old", 2), put("gone", 3), put("new", 5)] },
  "a wrong value": { changes: [put("old", 2, "false"), put("new", 5)] },
  "a shifted revision": { changes: [put("old", 3), put("new", 5)] },
  "a gap above the compaction": { changes: COMPACTED, compacted: 2 },
  "a later state": { changes: HISTORY.changes, revision: 6 },
  "a lost lease": { leases: new Map() },
  "another role": { users: { ...NO_USERS, roles: new Map([["root", []]]) } },
};
for (const [name, wrong] of Object.entries(WRONG)) {
  test(`the judge finds ${name}`, () => {
    assert.notEqual(differenceAt(HISTORY, 0, { ...TRUTH, ...wrong }), null);
  });
}
