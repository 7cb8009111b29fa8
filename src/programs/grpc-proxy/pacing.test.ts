import assert from "node:assert/strict";
import { test } from "node:test";
import type { Connection } from "../../client/transport/connection.ts";
import type { CallHandler, LiveCall } from "../../client/transport/live-call.ts";
import { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import type { Party } from "../../platform/sched/fair-share.ts";
import { CallTable } from "../../rpc/call-table.ts";
import { methodIdOf, type MethodPath, METHODS } from "../../rpc/methods.ts";
import { anonymousCaller, Code, type FrontEnd } from "../../rpc/rpc.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { CLIENT_RENEWALS_MAX, KeepAliveStream } from "./handlers.ts";
import { ResponseQueues } from "./response-queue.ts";
import { EARLY_RESETS, EARLY_RESETS_MAX, SLOT_HOLD_MS, SLOTS_MAX, YOUNG_MS } from "./pacing.ts";
import { Upstream, type UpstreamOptions } from "./upstream.ts";

const HEAVY: Party = { user: null, address: "10.0.0.1:1" };
const ROOT: Party = { user: "root", address: "10.0.0.1:2" };
const EMPTY = new Uint8Array(0);
const RANGE = "etcdserverpb.KV/Range";
const LOCK = "v3lockpb.Lock/Lock";

/** An upstream whose member answers only when the test does. */
function newRig() {
  const clock = new VirtualClock();
  const options: unknown = { clock, namespace: null, maxSendBytes: 1 };
  const upstream = new Upstream(options as UpstreamOptions);
  const open = new Map<CallHandler, Party | undefined>();
  const codes: number[] = [];
  /** The member reads its connection at once, unless it is behind. */
  const member = { isBehind: false, receipts: [] as (() => void)[] };
  const connection: unknown = {
    start: (_request: unknown, { onEnd }: { onEnd: () => void }) =>
      member.isBehind ? member.receipts.push(onEnd) : null,
  };
  upstream.choose = () => connection as Connection;
  upstream.attempt = ({ metadata }, _connection, handler) => {
    open.set(handler, metadata.caller);
    return { abandon: (): void => void open.delete(handler) } as LiveCall;
  };
  const handler = { onMessage() {}, onEnd: ({ code }: { code: number }) => codes.push(code) };
  const start = (length: number, path: MethodPath, caller: Party) =>
    Array.from({ length }, () =>
      upstream.start(path, EMPTY, { token: undefined, needsLeader: false, caller }, handler),
    );
  const openOf = (caller: Party): number => [...open.values()].filter((it) => it === caller).length;
  return { clock, codes, member, start, openOf };
}

test("calls of any method are bounded, and another user, host or connection is next", () => {
  const others = [ROOT, { ...HEAVY, address: "10.0.0.2:1" }, { ...HEAVY, address: "10.0.0.1:3" }];
  for (const { id, path } of METHODS) {
    const { clock, start, openOf } = newRig();
    const other = others[id % others.length]!;
    const calls = start(SLOTS_MAX + 10, path as MethodPath, HEAVY);
    start(1, path as MethodPath, other);
    assert.equal(openOf(HEAVY), SLOTS_MAX);
    calls[0]!.onMessage(EMPTY);
    calls[1]!.onEnd({ code: Code.ok, message: "", unprocessed: false });
    clock.runFor(1);
    assert.equal(openOf(HEAVY), SLOTS_MAX + 1);
    assert.equal(openOf(other), 1);
    calls.at(-1)!.cancel();
    clock.runUntilIdle();
    assert.equal(openOf(HEAVY), calls.length - 1, "a call that is cancelled early is not sent");
  }
});

test("calls that were cancelled or are old keep their slots until the member has read them", () => {
  for (const isCancelled of [true, false]) {
    const { clock, member, start, openOf } = newRig();
    member.isBehind = true;
    const calls = start(SLOTS_MAX, RANGE, HEAVY);
    if (isCancelled) for (const call of calls) call.cancel();
    start(1, RANGE, ROOT);
    clock.runFor(10 * SLOT_HOLD_MS);
    assert.equal(openOf(ROOT), 0);
    assert.equal(member.receipts.length, 1);
    member.receipts[0]!();
    clock.runFor(YOUNG_MS);
    assert.equal(openOf(ROOT), 1);
  }
});

test("waiting locks and logins delay no Unlock, and the locks give their slots up", () => {
  const { clock, start, openOf } = newRig();
  start(2 * SLOTS_MAX, "etcdserverpb.Auth/Authenticate", HEAVY);
  start(2 * SLOTS_MAX, LOCK, ROOT);
  start(1, "v3lockpb.Lock/Unlock", ROOT);
  assert.equal(openOf(ROOT), SLOTS_MAX + 1);
  clock.runFor(SLOT_HOLD_MS + 1);
  assert.equal(openOf(ROOT), 2 * SLOTS_MAX + 1);
  assert.equal(openOf(HEAVY), SLOTS_MAX);
});

for (const path of [LOCK, "v3electionpb.Election/Campaign"] as const) {
  test(`the cancellation of ${path} is passed on at once, after any number of others`, () => {
    const { start, openOf } = newRig();
    for (const call of [...start(600, RANGE, HEAVY), ...start(500, path, HEAVY)]) call.cancel();
    const [waiter] = start(1, path, ROOT);
    assert.equal(openOf(ROOT), 1);
    waiter!.cancel();
    assert.equal(openOf(ROOT), 0);
  });
}

test("cancelled calls without an answer do not pile up, and none is reset while young", () => {
  const { clock, start, openOf } = newRig();
  for (let round = 0; round < 10; round++) {
    for (const call of start(2 * SLOTS_MAX, RANGE, HEAVY)) call.cancel();
    clock.runFor(YOUNG_MS - 1);
    assert.equal(openOf(HEAVY), SLOTS_MAX);
    clock.runFor(2);
    assert.equal(openOf(HEAVY), 0);
  }
});

test("only a connection that cancels many young locks has to wait, and only for a while", () => {
  const { clock, codes, start, openOf } = newRig();
  const patient = start(3000, LOCK, ROOT);
  clock.runUntilIdle();
  clock.runFor(YOUNG_MS);
  for (const call of patient) call.cancel();
  for (const call of start(EARLY_RESETS.perInterval, LOCK, HEAVY)) call.cancel();
  const neighbour = { ...HEAVY, address: "10.0.0.1:3" };
  for (const call of start(5, LOCK, neighbour)) call.cancel();
  for (const caller of [HEAVY, ROOT, neighbour]) start(1, LOCK, caller);
  start(1, LOCK, HEAVY)[0]!.cancel();
  clock.runFor(1);
  assert.equal(openOf(HEAVY), 0);
  assert.equal(openOf(ROOT), 1);
  assert.equal(openOf(neighbour), 1);
  clock.runFor(EARLY_RESETS.intervalMs);
  assert.equal(openOf(HEAVY), 1);
  assert.deepEqual(codes, []);
});

test("many connections that poll a lock do not stop one of their host that cancels none", () => {
  const { clock, start, openOf } = newRig();
  for (let round = 0; round < 40; round++) {
    for (let port = 100; port < 130; port++)
      start(1, LOCK, { ...HEAVY, address: `10.0.0.1:${port}` })[0]!.cancel();
  }
  const neighbour = { ...HEAVY, address: "10.0.0.1:3" };
  start(1, LOCK, neighbour);
  clock.runFor(1);
  assert.equal(openOf(neighbour), 1);
});

test("many clients together reset no more young locks than a member allows", () => {
  const { clock, start, openOf } = newRig();
  let sent = 0;
  const count = EARLY_RESETS_MAX + 10;
  for (let user = 0; user < count; user++) {
    const caller = { ...ROOT, user: String(user) };
    const [call] = start(1, LOCK, caller);
    clock.runFor(1);
    sent += openOf(caller);
    call!.cancel();
  }
  assert.equal(sent, EARLY_RESETS_MAX);
});

test("the streams of one client share a bound on renewals, and each of them advances", () => {
  const memory = new MemoryBudget(Infinity).account("keepAlives");
  const calls = new CallTable(new VirtualClock());
  const method = METHODS[methodIdOf("etcdserverpb.Lease/LeaseKeepAlive")]!;
  const frontEnd: unknown = { metadata() {}, holdInput() {} };
  let renewals = 0;
  const renew = () => {
    renewals += 1;
    return () => {};
  };
  const context = {
    responseQueues: new ResponseQueues(calls, memory),
    renew,
    memory,
    counts: new Map(),
  };
  const streams = Array.from({ length: CLIENT_RENEWALS_MAX / 256 + 3 }, (_, port) => {
    const callId = calls.begin(frontEnd as FrontEnd, method, anonymousCaller(`10.0.0.1:${port}`));
    const stream = new KeepAliveStream(context, callId);
    for (let i = 0; i < 256; i++) stream.message(EMPTY);
    return stream;
  });
  assert.equal(renewals, CLIENT_RENEWALS_MAX + 3);
  for (const stream of streams) stream.close();
  assert.equal(context.counts.size, 0);
});
