import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { utf8, utf8Text } from "../../base/testing/bytes.ts";
import { decodeTxnRequest } from "../../proto/gen/etcdserverpb.ts";
import { TestCalls, TIMED_OUT } from "../testing/test-calls.ts";
import { federation } from "../testing/test-site.ts";
import { WitnessSetup } from "./witness-setup.ts";
import { recordOf } from "./witness.ts";

const A = "http://a";
const B = "http://b";
const LEASE = { ttl: 15 };

function begin(t: TestContext, endpoints = [A, B], { east } = federation()) {
  const calls = new TestCalls(t);
  const context = east.context();
  const lessor = { has: (): boolean => false };
  Object.assign(context.host, { lessor });
  const results: (string | null)[] = [];
  new WitnessSetup(context, endpoints).run((failure) => results.push(failure));
  return { east, calls, lessor, results };
}

test("a cluster of the federation is no witness, also under another URL", (t) => {
  assert.match(begin(t, [A, "http://host2"]).results.join(), /must be a separate cluster/u);
  const { calls, lessor, results } = begin(t);
  lessor.has = () => true;
  calls.answer(A, LEASE);
  assert.match(results.join(), /must be a separate cluster/u);
});

test("a member without a quorum cannot check a witness", (t) => {
  const { east, calls, results } = begin(t);
  east.hasQuorum = false;
  calls.answer(A, LEASE);
  assert.deepEqual(results, ["this cluster has no quorum"]);
});

test("all endpoints that answer must be one cluster", (t) => {
  const { calls, results } = begin(t);
  calls.answer(A, LEASE);
  calls.answer(B, { ttl: 0 });
  assert.match(results.join(), /are not one cluster/u);
});

test("one endpoint is enough, and it gets a record that lets no standby take over", (t) => {
  for (const [first, second, writer] of [
    [LEASE, LEASE, A],
    [LEASE, TIMED_OUT, A],
    [TIMED_OUT, LEASE, B],
  ] as const) {
    const { calls, results } = begin(t);
    calls.answer(A, first);
    calls.answer(B, second);
    const request = calls.answer(writer, { succeeded: true }) as Uint8Array;
    assert.match(new TextDecoder().decode(request), /"takeover":"retired"/u);
    assert.deepEqual(results, [null]);
  }
});

test("a witness that takes no lease or no record is refused", (t) => {
  for (const answers of [[TIMED_OUT], [LEASE, TIMED_OUT]]) {
    const { calls, results } = begin(t, [A]);
    for (const answer of answers) calls.answer(A, answer);
    assert.match(results.join(), /no answer in time; check its endpoints/u);
  }
});

/** The setup at a cluster that was restored from lineage 0x4d, up to the read of that record. */
function afterRestore(t: TestContext) {
  const sites = federation();
  const value = utf8(JSON.stringify(recordOf(sites.east.shared)));
  sites.east.state.save();
  sites.east.state.erase();
  sites.east.init({ lineage: 5 });
  const setup = begin(t, [A], sites);
  setup.calls.answer(A, LEASE);
  const response = { case: "responseRange", value: { kvs: [{ value, modRevision: 9 }] } };
  return { ...setup, found: { responses: [{ response }] } };
}

test("after a restore, the old record is retired unless its primary has a lease", (t) => {
  const { calls, results, found } = afterRestore(t);
  calls.answer(A, found);
  const request = calls.answer(A, { succeeded: false }) as Uint8Array;
  assert.match(new TextDecoder().decode(request), /"takeover":"retired"/u);
  const keys = decodeTxnRequest(request, 0, request.length).compare.map(({ key }) => utf8Text(key));
  assert.deepEqual(keys, ["/skein/federation/4d/record", "/skein/federation/4d/lease"]);
  calls.answer(A, { succeeded: true });
  assert.deepEqual(results, [null]);
});

test("after a restore, a witness is refused if the old record may not have been retired", (t) => {
  for (const failsRead of [true, false]) {
    const { calls, results, found } = afterRestore(t);
    if (!failsRead) calls.answer(A, found);
    calls.answer(A, TIMED_OUT);
    assert.match(results.join(), /no answer in time/u);
  }
});
