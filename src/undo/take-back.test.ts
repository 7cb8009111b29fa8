import assert from "node:assert/strict";
import { test } from "node:test";
import { namespaceScope } from "./namespace/objects.ts";
import { parseSpans, spansText, takeBack, writtenSpans } from "./take-back.ts";
import {
  apply,
  below,
  byNamespace,
  deleted,
  NAMESPACE,
  planOf,
  PREFIX,
} from "./testing/incident.ts";
import { MemoryStore, refusal } from "./testing/memory-store.ts";
import { json, ownedBy } from "../kubernetes/testing/objects.ts";

const ALL = { start: "", end: "" };

async function takeAllBack(store: MemoryStore, text: string, wereCreated = false) {
  const scope = { keys: ALL, scan: (revision: number) => store.scan(ALL, revision) };
  return apply(await planOf(store, await takeBack(store, scope, parseSpans(text)!, wereCreated)));
}

test("a take-back reverts the writes of an undo, and not those between or after them", async () => {
  const store = new MemoryStore({ a: "1", b: "1", z: "1" }, { a: "2", b: null, c: "2" });
  const plan = await store.plan();
  store.beforeTxn = () => store.commits.length === 1 && store.write({ between: "theirs" });
  const text = spansText(writtenSpans(await apply({ ...plan, txnOps: 1 }), 2));
  assert.equal(text, "3,5-6");
  store.write({ z: "theirs", later: "theirs" });
  await takeAllBack(store, text);
  assert.deepEqual(store.values, {
    a: "2",
    c: "2",
    z: "theirs",
    between: "theirs",
    later: "theirs",
  });
});

test("an unknown outcome is taken back only by its revision, not with later writes", async () => {
  const store = new MemoryStore({ a: "1", b: "1" }, { a: null, b: null });
  const plan = await store.plan();
  store.beforeTxn = () => {
    if (store.commits.length === 0) return;
    store.write({ b: "1" });
    throw refusal("unavailable", 14);
  };
  const text = spansText(writtenSpans(await apply({ ...plan, txnOps: 1 }), 2));
  assert.equal(text, "3-");
  store.beforeTxn = () => {};
  store.write({ c: "theirs", d: "theirs" });
  for (const wereCreated of [false, true]) {
    await assert.rejects(takeAllBack(store, text, wereCreated), /3-4 \(1 key each\), 5 \(2 keys\)/);
  }
  await takeAllBack(store, "3-4,6-");
  assert.deepEqual(store.values, { c: "theirs", d: "theirs" });
});

test("created keys are taken back without the history, unless they are new ones", async () => {
  const store = new MemoryStore(
    { z: "1" },
    { a: "1", b: "1", z: "2" },
    { b: null },
    { b: "theirs" },
  );
  store.history = async () => 4;
  await assert.rejects(takeAllBack(store, "2"), /revision 1 is compacted.*--only-create/);
  await takeAllBack(store, "2", true);
  assert.deepEqual(store.values, { b: "theirs", z: "2" });
});

test("a key that another client has written since the undo stays, unless forced", async () => {
  const store = new MemoryStore(
    { updated: "bad", deleted: "bad", untouched: "bad" },
    { updated: "undone", deleted: "undone", untouched: "undone", created: "undone" },
    { updated: "theirs", deleted: null, created: "theirs" },
  );
  const scope = { keys: ALL, scan: (revision: number) => store.scan(ALL, revision) };
  const selection = await takeBack(store, scope, parseSpans("2")!, false);
  const plan = await planOf(store, selection);
  const leftOut = plan.notes.leftOut.map(({ kv }) => kv.key);
  assert.deepEqual(leftOut, ["created", "deleted", "updated"]);
  await apply(plan);
  assert.deepEqual(store.values, { updated: "theirs", untouched: "bad", created: "theirs" });
  await apply(await planOf(store, selection, { isForced: true }));
  assert.deepEqual(store.values, { updated: "bad", deleted: "bad", untouched: "bad" });
});

test("a restored namespace stays with the objects that someone has made in it", async () => {
  const store = deleted({ [NAMESPACE]: json("n"), "roles/specs/restored": json("r") });
  const spans = writtenSpans(await apply(await planOf(store, await byNamespace(store))), 3);
  const later = below({
    "persistentvolumeclaims/specs/later": json("c"),
    "pods/specs/later": json("p", ownedBy("apps/v1 StatefulSet", "s")),
  });
  store.write(later);
  const scope = await namespaceScope({ store, prefix: PREFIX, name: "specs" });
  const plan = await planOf(store, await takeBack(store, scope, spans, true));
  const reasons = plan.notes.leftOut.map(({ kv, reason }) => `${kv.key}: ${reason}`).join("\n");
  assert.match(reasons, /^.*claims\/specs\/later: it was made after.*\n.*specs: it still has/);
  await apply(plan);
  const namespaces = below({ "namespaces/default": json("default"), [NAMESPACE]: json("n") });
  assert.deepEqual(store.values, { ...namespaces, ...later });
});

test("a restored namespace goes with what controllers made, and a filled one stays", async () => {
  const claim = { "persistentvolumeclaims/specs/c": json("c", { finalizers: ["protection"] }) };
  const made = below({ "configmaps/specs/kube-root-ca.crt": json("m") });
  for (const isFilled of [false, true]) {
    const store = deleted(
      { [NAMESPACE]: json("n"), ...claim },
      isFilled ? { [NAMESPACE]: json("new") } : {},
    );
    const before = store.values;
    const plan = await planOf(store, await byNamespace(store, 1, true), { onlyCreates: true });
    const spans = writtenSpans(await apply(plan), 3);
    store.write(made);
    const scope = await namespaceScope({ store, prefix: PREFIX, name: "specs" });
    await apply(await planOf(store, await takeBack(store, scope, spans, true)));
    assert.deepEqual(store.values, isFilled ? { ...before, ...made } : before);
  }
});

test("only ascending revisions are accepted", () => {
  for (const text of ["", "1", "a", "3-2", "3,3", "3-,5", "-3", "3,"])
    assert.equal(parseSpans(text), null, text);
  assert.equal(spansText(parseSpans("2,4-6,8-")!), "2,4-6,8-");
});
