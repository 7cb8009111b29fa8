import assert from "node:assert/strict";
import { test } from "node:test";
import { newSpan } from "../../../base/span.ts";
import { openMemoryBackend } from "../../../storage/testing/memory/memory-backend.ts";
import { newKeyState } from "../types.ts";
import { openStore } from "./kv-store.ts";

const span = (text: string) => newSpan(Buffer.from(text));

test("a write takes the revision and the sub-revisions that it is given", () => {
  const published: number[][] = [];
  const store = openStore({
    backend: openMemoryBackend(),
    hashSeed: 1,
    onPublish: (...revisionAndChanges) => published.push(revisionAndChanges),
  });
  store.advanceTo(41);
  store.begin();
  store.skipToSub(7);
  store.put(span("a"), span("1"), 0n);
  store.skipToSub(3);
  store.put(span("b"), span("2"), 0n);
  assert.equal(store.end(), 42);
  assert.deepEqual(published, [[42, 2]]);
  const state = newKeyState();
  assert.equal(store.find(span("b"), 41, state), false);
  assert.equal(store.find(span("b"), 42, state), true);
  assert.equal(state.createRevision, 42);
  assert.equal(state.modRevision, 42);
  assert.equal(state.sub, 8);
  assert.throws(() => store.advanceTo(41), /must not decrease/);
});

test("skipped sub-revisions alone take no revision", () => {
  const store = openStore({ backend: openMemoryBackend(), hashSeed: 1 });
  store.begin();
  store.skipToSub(7);
  assert.equal(store.pendingChanges, 0);
  assert.equal(store.end(), 1);
});
