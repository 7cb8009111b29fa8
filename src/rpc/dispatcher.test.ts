import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryBudget } from "../platform/sched/memory-budget.ts";
import { decodeWatchRequest } from "../proto/gen/etcdserverpb.ts";
import { VirtualClock } from "../sim/world/clock.ts";
import { isRedirect, REDIRECTS_KEY } from "../wire/grpc/redirect.ts";
import type { Handler, RpcService } from "./call.ts";
import { Dispatcher } from "./dispatcher.ts";
import { WIRE_ERRORS, type WireError } from "./errors.ts";
import { methodIdOf, METHODS } from "./methods.ts";
import { anonymousCaller, type ByteSource, type CallId, type FrontEnd } from "./rpc.ts";
import { auditRig } from "./testing/audit-rig.ts";
import { SILENT_SINK } from "./testing/silent-sink.ts";
import { RENEWAL_REFUSAL_MS, RENEWAL_WAIT_MS, SERVICE_WAIT_MS } from "./waiting-calls.ts";

const serviceOf = (handler: Handler): RpcService => ({ handlers: METHODS.map(() => handler) });

function newRig(metadata = new Map<string, string>()) {
  const clock = new VirtualClock();
  const memory = new MemoryBudget(Infinity, { waitingCalls: 10_000 });
  const dispatcher = new Dispatcher({ clock, memory });
  const results = new Map<CallId, string>();
  const sources: ByteSource[] = [];
  const frontEnd: FrontEnd = {
    ...SILENT_SINK,
    metadata: (_id, key) => metadata.get(key),
    reply: (id, bytes, start, end) =>
      results.set(id, Buffer.from(bytes.subarray(start, end)).toString()),
    replyFrom: (_id, _bytes, source) => sources.push(source),
    finish: (id, code, message) => results.set(id, `${code} ${message}`),
  };
  const begin = (path: string): CallId =>
    dispatcher.begin(frontEnd, methodIdOf(`etcdserverpb.${path}`), anonymousCaller("client"));
  const put = (text: string): CallId => {
    const callId = begin("KV/Put");
    const bytes = Buffer.from(text);
    dispatcher.request(callId, bytes, 0, bytes.length);
    bytes.fill(0);
    return callId;
  };
  const echo = serviceOf({ request: (...request) => dispatcher.sink.reply(...request) });
  return { clock, memory, dispatcher, results, sources, begin, put, echo };
}

test("calls wait for a service and run in order, unless cancelled or expired", () => {
  const { clock, memory, dispatcher, results, put, echo } = newRig();
  put("first");
  dispatcher.cancel(put("cancelled"));
  dispatcher.calls.setDeadline(put("expired"), clock.monotonicMs() + 50);
  put("last");
  clock.runFor(100);
  dispatcher.attach(echo);
  assert.deepEqual([...results.values()], ["4 context deadline exceeded", "first", "last"]);
  assert.equal(dispatcher.calls.size, 0);
  assert.equal(memory.usedBytes, 0);
});

test("waiting is limited by memory, time and shutdown", () => {
  const { clock, memory, dispatcher, results, put } = newRig();
  const first = put("x".repeat(6000));
  assert.match(results.get(put("x".repeat(6000)))!, /^14 .*try another member/);
  assert.equal(results.has(first), false);
  clock.runFor(SERVICE_WAIT_MS + 1);
  assert.match(results.get(first)!, /^14 .*try another member/);
  const waiting = put("a");
  dispatcher.close();
  for (const id of [waiting, put("b")])
    assert.equal(results.get(id), "14 etcdserver: server stopped");
  assert.equal(memory.usedBytes, 0);
});

test("without a service, a login is sent elsewhere if its client will repeat it", () => {
  const { clock, memory, dispatcher, results, begin } = newRig(new Map([[REDIRECTS_KEY, "1"]]));
  const login = begin("Auth/Authenticate");
  const put = begin("KV/Put");
  for (const callId of [login, put]) dispatcher.open(callId);
  clock.runFor(RENEWAL_WAIT_MS + 1);
  assert.ok(isRedirect(results.get(login)!.slice("14 ".length)));
  assert.equal(results.has(put), false, "other calls wait");
  dispatcher.cancel(put);
  assert.equal(memory.usedBytes, 0);
});

test("between two services, the interim handler has the keep-alive streams and no others", () => {
  const { memory, dispatcher, results, begin } = newRig();
  const seen: string[] = [];
  const handlerOf = (name: string): Handler => ({
    open: () => seen.push(`${name} opens`),
    suspend: () => ({ name }),
    resume: (_id, state) => seen.push(`${name} resumes ${Object.values(state).join()}`),
  });
  let refusal: WireError | null = null;
  const handler = handlerOf("interim");
  const interim = { handler, admit: () => refusal, stop: () => void seen.push("stop") };
  const open = (path = "Lease/LeaseKeepAlive"): CallId => {
    const callId = begin(path);
    dispatcher.open(callId);
    return callId;
  };
  dispatcher.attach(serviceOf(handlerOf("old")));
  const first = open();
  open("Watch/Watch");
  dispatcher.detach(() => interim);
  dispatcher.cancel(open());
  dispatcher.cancel(open("Watch/Watch"));
  refusal = WIRE_ERRORS.userEmpty;
  assert.match(results.get(open())!, /user name is empty/);
  assert.deepEqual(seen.splice(0).slice(2), ["interim resumes old", "interim opens"]);
  dispatcher.attach(serviceOf(handlerOf("new")));
  assert.deepEqual(seen.splice(0), ["stop", "new resumes old", "new resumes interim"]);
  dispatcher.detach(() => interim);
  dispatcher.close();
  assert.deepEqual(seen, ["interim resumes new", "stop"]);
  assert.equal(results.get(first), "14 etcdserver: server stopped");
  assert.equal(memory.usedBytes, 0);
});

test("a keep-alive stream that nothing serves during an install is refused early", () => {
  const { clock, dispatcher, results, begin, put } = newRig();
  const renewals = begin("Lease/LeaseKeepAlive");
  dispatcher.open(renewals);
  clock.runFor(RENEWAL_REFUSAL_MS + 1);
  assert.equal(results.size, 0, "it waits for the start");
  dispatcher.attach(serviceOf({ open: () => {}, suspend: () => ({}) }));
  dispatcher.detach();
  put("waits");
  clock.runFor(RENEWAL_REFUSAL_MS + 1);
  assert.deepEqual([...results.keys()], [renewals]);
  assert.match(results.get(renewals)!, /^14 .*try another member/);
});

test("a login that waits for admission by a service is not sent elsewhere", () => {
  const { clock, dispatcher, results, begin, echo } = newRig(new Map([[REDIRECTS_KEY, "1"]]));
  dispatcher.attach({ ...echo, admit: () => () => () => {} });
  dispatcher.open(begin("Auth/Authenticate"));
  clock.runFor(SERVICE_WAIT_MS - 1);
  assert.equal(results.size, 0);
});

test("detach fails calls in flight and releases sources that read the old store", () => {
  const { dispatcher, results, sources, put } = newRig();
  dispatcher.attach(serviceOf({ request: () => {} }));
  const pending = put("a");
  let releases = 0;
  dispatcher.sink.replyFrom(put("b"), 9, { read: () => 9, release: () => releases++ });
  dispatcher.detach();
  assert.deepEqual([...results], [[pending, "14 etcdserver: request timed out"]]);
  assert.equal(releases, 1);
  assert.equal(sources[0]!.read(new Uint8Array(9), 0, 9), -1);
  assert.equal(sources[0]!.failure, WIRE_ERRORS.timeout);
});

test("an exception of a source fails only its message, and is logged", () => {
  const { clock, memory, logger, logged } = auditRig(new VirtualClock());
  const dispatcher = new Dispatcher({ clock, memory, logger });
  const sources: ByteSource[] = [];
  const frontEnd: FrontEnd = {
    ...SILENT_SINK,
    replyFrom: (_id, _, source) => sources.push(source),
  };
  const id = dispatcher.begin(frontEnd, methodIdOf("etcdserverpb.KV/Range"), anonymousCaller("c"));
  let releases = 0;
  const read = (): never => assert.fail("bug in read");
  dispatcher.sink.replyFrom(id, 9, { read, release: () => releases++ });
  sources[0]!.wakeWith!(() => {});
  assert.equal(sources[0]!.read(new Uint8Array(9), 0, 9), -1);
  assert.equal(sources[0]!.failure, WIRE_ERRORS.handlerFault);
  assert.equal(releases, 1);
  assert.match(logged.at(-1)!, /failed to handle a request.*bug in read/u);
});

test("a malformed stream message ends the call and cancels its handler once", () => {
  const { dispatcher, results, begin } = newRig();
  let cancels = 0;
  dispatcher.attach(
    serviceOf({
      open: () => {},
      message: (_id, ...message) => decodeWatchRequest(...message),
      cancel: () => cancels++,
    }),
  );
  const callId = begin("Watch/Watch");
  dispatcher.open(callId);
  dispatcher.message(callId, Uint8Array.of(0x08), 0, 1);
  assert.equal(cancels, 1);
  dispatcher.cancel(callId);
  assert.match(results.get(callId)!, /^13 grpc: failed to unmarshal/);
  assert.equal(cancels, 1);
});

test("an interceptor can refuse a call, and sees each call end once", () => {
  const { dispatcher, begin, put, echo } = newRig();
  const seen: string[] = [];
  dispatcher.attach(echo);
  dispatcher.intercept({
    admit: (_call, _bytes, start, end) => (end - start > 2 ? WIRE_ERRORS.requestTooLarge : null),
    replying: (_call, _bytes, start, end) => seen.push(`${end - start} bytes`),
    ended: ({ method, caller }, code) => seen.push(`${caller.address} ${method.name} ${code}`),
  });
  for (const callId of [put("ok"), put("large"), begin("KV/Range")]) dispatcher.cancel(callId);
  assert.deepEqual(seen, ["2 bytes", "client Put 0", "client Put 3", "client Range 1"]);
});

test("an exception of a handler fails its call, unless the service finds it fatal", () => {
  const { clock, memory, logger, logged } = auditRig(new VirtualClock());
  for (const event of ["open", "message", "writable", "halfClose", "cancel"]) {
    const dispatcher = new Dispatcher({ clock, memory, logger });
    let isFatal = false;
    const fail = (): never => assert.fail(`bug in ${event}`);
    const service = serviceOf({ open() {}, cancel: fail, [event]: fail });
    dispatcher.attach({ ...service, isFatal: () => isFatal });
    const codes: number[] = [];
    const frontEnd: FrontEnd = { ...SILENT_SINK, finish: (_id, code) => codes.push(code) };
    const call = (): void => {
      const watch = methodIdOf("etcdserverpb.Watch/Watch");
      const id = dispatcher.begin(frontEnd, watch, anonymousCaller("client"));
      dispatcher.open(id);
      dispatcher.message(id, new Uint8Array(0), 0, 0);
      for (const each of ["writable", "halfClose", "cancel"] as const) dispatcher[each](id);
    };
    call();
    assert.deepEqual(codes, event === "cancel" ? [] : [13]);
    assert.equal(dispatcher.calls.size, 0);
    assert.match(logged.at(-1)!, new RegExp(`failed to handle a request.*bug in ${event}`));
    isFatal = true;
    assert.throws(call, /bug in/);
  }
});

test("a full account ends a call of the heaviest client for a light one", () => {
  const { clock, memory, dispatcher, results, put, echo } = newRig();
  const large = put("x".repeat(6000));
  const small = put("x".repeat(3400));
  const other = dispatcher.begin(
    SILENT_SINK,
    methodIdOf("etcdserverpb.KV/Put"),
    anonymousCaller("other"),
  );
  dispatcher.request(other, new Uint8Array(1000), 0, 1000);
  clock.runFor(0);
  assert.match(results.get(large)!, /^14 .*this client holds the most/);
  assert.deepEqual(
    dispatcher.calls.select(() => true),
    [small, other],
  );
  dispatcher.attach(echo);
  assert.equal(memory.usedBytes, 0);
});
