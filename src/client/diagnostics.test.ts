import assert from "node:assert/strict";
import { tracingChannel } from "node:diagnostics_channel";
import { test } from "node:test";
import { type CallEvent, Client } from "./index.ts";
import { FakeCluster, type SeenCall } from "./testing/fake-cluster.ts";
import { answer, outcome } from "./testing/rig.ts";

const PARENT = `00-${"ab".repeat(16)}-${"cd".repeat(8)}-01`;
const CHILD = `00-${"ab".repeat(16)}-${"ef".repeat(8)}-01`;

/** A client with a channel of its own. The member answers puts, and refuses all other calls. */
function tracedClient(name: string) {
  const tracer = tracingChannel<CallEvent, CallEvent>(name);
  const cluster = Object.assign(new FakeCluster(1), { tracer });
  const parents: (string | undefined)[] = [];
  const states: (string | undefined)[] = [];
  cluster.servers[0]!.behaviour = (call: SeenCall): void => {
    if (call.path.includes(".KV/")) parents.push(call.headers.get("traceparent"));
    if (call.path.includes(".KV/")) states.push(call.headers.get("tracestate"));
    if (call.path.endsWith("/Put")) answer(call);
    else call.connection.fail(call.streamId, 7, "etcdserver: permission denied");
  };
  const client = new Client({ endpoints: cluster.endpoints, platform: cluster });
  return { tracer, cluster, client, parents, states };
}

test("a caller's traceparent is sent, and a malformed one fails no call", async () => {
  const { tracer, cluster, client, parents } = tracedClient("test:unobserved");
  tracer.tracePromise = () => assert.fail("nobody has subscribed");
  const calls = [PARENT, "a\nb", undefined].map((traceparent) =>
    outcome(client.kv.put("k", "v", { traceparent })),
  );
  outcome(client.kv.rangeStream("k", { traceparent: PARENT }).next());
  await cluster.run();
  client.close();
  assert.deepEqual(parents, [PARENT, undefined, undefined, PARENT]);
  for (const { state } of calls) assert.equal(state, "done");
});

test("a tracestate is sent only if it is well-formed and has a parent", async () => {
  const { cluster, client, states } = tracedClient("test:state");
  for (const tracestate of ["a=1, b=2", "a=\n", "a=值", `a=${"1".repeat(600)}`])
    outcome(client.kv.put("k", "v", { traceparent: PARENT, tracestate }));
  outcome(client.kv.put("k", "v", { tracestate: "a=1" }));
  outcome(client.kv.rangeStream("k", { traceparent: PARENT, tracestate: "c=3" }).next());
  await cluster.run();
  client.close();
  assert.deepEqual(states, ["a=1, b=2", undefined, undefined, undefined, undefined, "c=3"]);
});

test("a subscriber sees each call start and end, sets its parent, and gets no value", async () => {
  const { tracer, cluster, client, parents, states } = tracedClient("test:observed");
  const started: CallEvent[] = [];
  const ended: string[] = [];
  tracer.start.subscribe((message) => {
    const event = message as CallEvent;
    started.push({ ...event });
    event.traceparent = CHILD;
    event.tracestate = "a=1";
  });
  tracer.asyncEnd.subscribe((message) => {
    const { call, error, ...others } = message as CallEvent;
    assert.doesNotMatch(JSON.stringify(others), /secret|"result"/);
    ended.push(`${call} ${error?.code}`);
  });
  outcome(client.kv.put("键", "secret", { traceparent: PARENT }));
  const get = outcome(client.kv.get("b"));
  outcome(client.kv.rangeStream("c").next());
  await cluster.run();
  client.close();
  assert.deepEqual(started, [
    { call: "KV.Put", key: "键", traceparent: PARENT, tracestate: undefined },
    { call: "KV.Range", key: "b", traceparent: undefined, tracestate: undefined },
    { call: "KV.RangeStream", key: "c", traceparent: undefined, tracestate: undefined },
  ]);
  assert.deepEqual(ended, [
    "KV.Put undefined",
    "KV.Range PermissionDenied",
    "KV.RangeStream PermissionDenied",
  ]);
  assert.deepEqual(parents, [CHILD, CHILD, CHILD]);
  assert.deepEqual(states, ["a=1", "a=1", "a=1"]);
  assert.match(get.state!, /^PermissionDenied/);
});
