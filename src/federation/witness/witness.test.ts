import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { utf8, utf8Text } from "../../base/testing/bytes.ts";
import { decodeTxnRequest } from "../../proto/gen/etcdserverpb.ts";
import { SynchronousState } from "../../proto/gen/skeinpb.ts";
import { CallError } from "../remote.ts";
import { TestCalls, TIMED_OUT, witnessed } from "../testing/test-calls.ts";
import { synchronous, WEST } from "../testing/test-site.ts";
import { claimOfWitness, CurrentWitness, recordOf } from "./witness.ts";

const ENDPOINT = "http://witness";

function member(t: TestContext) {
  const { east } = witnessed();
  const calls = new TestCalls(t);
  const current = new CurrentWitness(east.context());
  const results: unknown[] = [];
  const note = (result: unknown): void => void results.push(result);
  const seen = { record: recordOf(east.shared), modRevision: 5, lease: 7n };
  return { east, calls, current, witness: current.get()!, results, note, seen };
}

test("the record lets only an active synchronous standby take over, if one is wanted", () => {
  assert.equal(recordOf(witnessed().east.shared).takeover, "any");
  const { shared } = synchronous().east;
  const { OFF, JOINING } = SynchronousState;
  assert.equal(recordOf(shared).takeover, WEST);
  assert.equal(recordOf({ ...shared, state: OFF }).takeover, "none");
  assert.equal(recordOf({ ...shared, state: JOINING, mode: undefined }).takeover, "none");
  assert.equal(recordOf({ ...shared, witnessRetiring: true }).takeover, "retired");
});

test("a swap compares the record, and the absence of a lease where it needs that", (t) => {
  const { calls, witness, results, note, seen } = member(t);
  const nameOf = (key: Uint8Array): string => utf8Text(key).split("/").at(-1)!;
  for (const [lease, compared, changes] of [
    ["keep", ["record 5"], ["requestPut"]],
    ["free", ["record 5", "lease 0"], ["requestPut"]],
    ["end", ["record 5"], ["requestPut", "requestDeleteRange"]],
    [9n, ["record 5", "lease 0"], ["requestPut", "requestPut"]],
  ] as const) {
    witness.swap({ seen, record: seen.record, lease }, note);
    const bytes = calls.answer(ENDPOINT, { succeeded: false }) as Uint8Array;
    const { compare, success } = decodeTxnRequest(bytes, 0, bytes.length);
    const texts = compare.map((each) => `${nameOf(each.key)} ${Number(each.targetUnion!.value)}`);
    const cases = success.map(({ request }) => request!.case);
    assert.deepEqual(texts, compared);
    assert.deepEqual(cases, changes);
    assert.equal(results.pop(), false);
  }
});

test("a read tells a missing record from a malformed one, and from a failure", (t) => {
  const { east, calls, witness, results, note, seen } = member(t);
  const read = (text?: string): unknown => {
    const kvs = text === undefined ? [] : [{ value: utf8(text), modRevision: 5, lease: 7n }];
    const range = { response: { case: "responseRange", value: { kvs } } };
    witness.read(note);
    calls.answer(ENDPOINT, { responses: [range, range] });
    return results.pop();
  };
  const textWith = (fields: object): string => JSON.stringify({ ...seen.record, ...fields });
  assert.deepEqual(read(textWith({})), seen);
  assert.deepEqual(claimOfWitness(east.shared, seen).point, seen.record.point);
  assert.deepEqual(read(), { record: null, modRevision: 0, lease: 0n });
  const won = read(textWith({ generation: 0, roster: undefined }));
  assert.ok(!(won instanceof CallError), "the record of a standby that has just taken over");
  for (const text of [
    "{",
    textWith({ epoch: "1" }),
    textWith({ point: {} }),
    textWith({ point: undefined }),
    textWith({ generation: 1, roster: undefined }),
    textWith({ roster: { standbys: [] } }),
    textWith({ roster: { standbys: [{ urls: [] }], promiseMs: 1 } }),
  ]) {
    assert.ok(read(text) instanceof CallError, text);
  }
  witness.read(note);
  calls.answer(ENDPOINT, TIMED_OUT);
  assert.ok(results.pop() instanceof CallError);
  witness.read(note);
  calls.disconnect(ENDPOINT);
  assert.deepEqual(calls.rotated, [ENDPOINT], "a broken connection skips no member");
  witness.read(note);
  calls.answer("http://next", { responses: [{}, {}] });
  assert.deepEqual(results.pop(), { record: null, modRevision: 0, lease: 0n }, "no ranges");
});

test("the connection to the witness is replaced when its endpoints change", (t) => {
  const { east, current, witness } = member(t);
  assert.equal(current.get(), witness);
  east.shared.witness!.endpoints = ["http://other"];
  assert.notEqual(current.get(), witness);
  east.shared.witness = undefined;
  assert.equal(current.get(), null);
});
