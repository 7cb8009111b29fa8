import assert from "node:assert/strict";
import { test } from "node:test";
import { GRACE_MS, judge, PUT_WAIT_MS, TOGETHER_MS } from "./judge.ts";
import { planClients } from "./plan.ts";
import type { Message, Round, Trace } from "./record.ts";

const HEALED_MS = 15_000;
const NO_LEADER = "etcdserver: no leader";
const COMPACTED = "etcdserver: mvcc: required revision has been compacted";

const event = (revision: number, atMs = 0): Message => ({ kind: "event", revision, atMs });
const progress = (revision: number): Message => ({ kind: "progress", revision, atMs: 0 });
const ended = (error: string, atMs = 4000): Message => ({ kind: "ended", error, atMs });
/** The events that are due after revision 3. The last one is written during the fault. */
const ALL = [event(5), event(9), event(12)];

function traceOf(messages: Message[], changes: Partial<Trace> = {}): Trace {
  return {
    name: "consumer",
    kind: "watch",
    program: "Go 3.7",
    route: { endpoints: "one" },
    topic: "busy",
    afterRevision: 3,
    messages,
    ...changes,
  };
}

function callerOf(kind: Trace["kind"], messages: Message[], changes: Partial<Trace> = {}): Trace {
  const { topic: _, ...trace } = traceOf(messages, { kind, ...changes });
  return trace;
}

/** A bare stream whose last answered question was asked at `askedMs`. */
function bareOf(endpoints: "one" | "all", askedMs: number): Trace {
  const messages: Message[] = [{ kind: "alive", askedMs, atMs: askedMs + 5000 }];
  return callerOf("bare", messages, { name: "bare", route: { endpoints } });
}

function surprises(trace: Trace, changes: Partial<Round> = {}, bare = [bareOf("one", 0)]) {
  const round: Round = {
    server: "skein",
    fault: "fault",
    effect: "hiccup",
    contactMs: 0,
    healedMs: HEALED_MS,
    recoveredMs: HEALED_MS + 1000,
    compactRevision: 7,
    faultRevision: 10,
    history: { busy: [3, 5, 9, 12], newest: [], old: [], quiet: [], bulk: [] },
    traces: [trace, ...bare],
    ...changes,
  };
  return judge(round).map(({ surprise }) => surprise);
}

test("a watcher gets each event after its creation once, in order", () => {
  assert.deepEqual(surprises(traceOf(ALL)), []);
  assert.deepEqual(surprises(traceOf([event(5), event(12)])), ["lost event"]);
  assert.deepEqual(surprises(traceOf([event(5), event(9)])), ["lost event"]);
  assert.deepEqual(surprises(traceOf([event(5), ...ALL])), ["repeated event"]);
  assert.deepEqual(surprises(traceOf([event(3), ...ALL])), ["added event"]);
  assert.deepEqual(surprises(traceOf([...ALL, event(13)])), ["added event"]);
  assert.notDeepEqual(surprises(traceOf([event(9), event(5), event(12)])), []);
});

test("progress goes only to a watcher that wants it, and never ahead of an event", () => {
  const wanted = { wantsProgress: true };
  assert.deepEqual(surprises(traceOf([progress(4), ...ALL])), ["unasked progress"]);
  assert.deepEqual(surprises(traceOf([progress(4), ...ALL], wanted)), []);
  assert.deepEqual(surprises(traceOf([progress(5), ...ALL], wanted)), ["false progress"]);
  const crash: Message = { kind: "crashed", error: "parse error", atMs: 0 };
  assert.deepEqual(surprises(traceOf([...ALL, crash])), ["crashed"]);
});

test("only after a restart may the Go client get the event at which it resumes", () => {
  const old = { program: "Go 3.5.7", wantsProgress: true } as const;
  const restarts = { effect: "restarts" } as const;
  const repeated = [event(5), progress(5), ...ALL];
  assert.deepEqual(surprises(traceOf(repeated, old), restarts), []);
  assert.deepEqual(surprises(traceOf([event(3), ...ALL]), restarts), []);
  const own = traceOf([event(3), ...ALL], { program: "Skein's client" });
  assert.deepEqual(surprises(own, restarts), ["added event"]);
  assert.deepEqual(surprises(traceOf(repeated, old)), ["repeated event"]);
  assert.deepEqual(surprises(traceOf([event(5), ...ALL], old), restarts), ["repeated event"]);
  const twice = [event(3), event(3), ...ALL];
  assert.deepEqual(surprises(traceOf(twice, old), restarts), ["added event"]);
  const newer = traceOf(repeated, { wantsProgress: true });
  assert.deepEqual(surprises(newer, restarts), ["repeated event"]);
});

test("only a restart may end a watcher that is behind the compaction", () => {
  const idle = traceOf([event(5), ended(COMPACTED)]);
  assert.deepEqual(surprises(idle, { effect: "restarts" }), []);
  assert.deepEqual(surprises(idle, { effect: "long cut" }), ["ended"]);
  const busy = traceOf([event(5), event(9), ended(COMPACTED)]);
  assert.deepEqual(surprises(busy, { effect: "restarts" }), ["ended"]);
});

test("etcd's proxy may end a watcher together with an older one on the same keys", () => {
  const endsBeside = (route: Trace["route"], older: Partial<Trace>) => {
    const fresh = traceOf([ended(COMPACTED)], { route, afterRevision: 9 });
    const other = traceOf([ended(COMPACTED)], { route, ...older });
    return surprises(fresh, { effect: "restarts" }, [other]);
  };
  const route = { proxy: "etcd", endpoints: "one" } as const;
  assert.deepEqual(endsBeside(route, {}), []);
  assert.deepEqual(endsBeside(route, { topic: "quiet" }), ["ended"]);
  assert.deepEqual(endsBeside(route, { route: { ...route, endpoints: "all" } }), ["ended"]);
  assert.deepEqual(endsBeside({ ...route, proxy: "skein" }, {}), ["ended"]);
});

test("only a consumer that requires a leader may end for the lack of one", () => {
  const strict = { requiresLeader: true };
  assert.deepEqual(surprises(traceOf([ended(NO_LEADER)], strict)), []);
  assert.deepEqual(surprises(traceOf([ended(NO_LEADER)])), ["ended"]);
  assert.deepEqual(surprises(traceOf([ended("permission denied")], strict)), ["ended"]);
  assert.deepEqual(surprises(traceOf([ended(NO_LEADER)], strict), { effect: "none" }), ["ended"]);
  assert.deepEqual(surprises(callerOf("session", [ended("done")], strict)), []);
  assert.deepEqual(surprises(callerOf("session", [ended("done")])), ["ended"]);
});

test("an end is early if the member's silence was shorter than etcd's grace", () => {
  const endsAt = (atMs: number) => traceOf([ended(NO_LEADER, atMs)], { requiresLeader: true });
  assert.deepEqual(surprises(endsAt(GRACE_MS)), []);
  assert.deepEqual(surprises(endsAt(GRACE_MS - 1)), ["ended early"]);
  assert.deepEqual(surprises(endsAt(9000), { recoveredMs: GRACE_MS - 1 }), ["ended early"]);
});

test("an end is early if the bare stream of each reachable member has outlived it", () => {
  const one = traceOf([ended(NO_LEADER, 4000)], { requiresLeader: true });
  const all = { ...one, route: { endpoints: "all" } } as const;
  const withinMs = 4000 + TOGETHER_MS;
  const laterMs = withinMs + 1;
  assert.deepEqual(surprises(one, {}, [bareOf("one", withinMs), bareOf("all", laterMs)]), []);
  const onlySick = [bareOf("one", laterMs), bareOf("all", withinMs)];
  assert.deepEqual(surprises(one, {}, onlySick), ["ended early"]);
  assert.deepEqual(surprises(all, {}, onlySick), []);
  const both = [bareOf("one", laterMs), bareOf("all", laterMs)];
  assert.deepEqual(surprises(all, {}, both), ["ended early"]);
});

test("a consumer that requires a leader ends if it can reach none for long", () => {
  const one = traceOf(ALL, { requiresLeader: true });
  const all = { ...one, route: { endpoints: "all" } } as const;
  assert.deepEqual(surprises(one), []);
  assert.deepEqual(surprises(one, { effect: "long cut" }), ["outlived its leader"]);
  assert.deepEqual(surprises(all, { effect: "long cut" }), []);
  assert.deepEqual(surprises(all, { effect: "lost quorum" }), ["outlived its leader"]);
});

test("a watcher that must move gets a new event before a long cut heals", () => {
  const cut = { effect: "long cut" } as const;
  const stayed = traceOf([event(5), event(9), event(12, HEALED_MS)], { mustMove: true });
  assert.deepEqual(surprises(traceOf(ALL, { mustMove: true }), cut), []);
  assert.deepEqual(surprises(stayed, cut), ["did not move"]);
  assert.deepEqual(surprises(stayed, { ...cut, server: "etcd" }), []);
  assert.deepEqual(surprises(stayed), []);
});

test("no get fails, and a put fails only after it has waited", () => {
  const sent: Message = { kind: "sent", sentMs: 0, atMs: 0 };
  const failed = (atMs: number): Message => ({ kind: "failed", sentMs: 0, error: "error", atMs });
  const answered: Message = { kind: "answered", sentMs: 0, atMs: 40_000 };
  assert.deepEqual(surprises(callerOf("gets", [sent, answered])), []);
  assert.deepEqual(surprises(callerOf("gets", [sent])), ["call failed"]);
  assert.deepEqual(surprises(callerOf("gets", [sent, failed(21_000)])), ["call failed"]);
  assert.deepEqual(surprises(callerOf("puts", [sent, failed(PUT_WAIT_MS)])), []);
  assert.deepEqual(surprises(callerOf("puts", [sent, failed(PUT_WAIT_MS - 1)])), ["call failed"]);
});

test("each consumer has a name of its own, under which its messages are recorded", () => {
  const clients = planClients({ hasUsers: true, hasPuts: true });
  const names = clients.flatMap(({ consumers }) => consumers.map(({ name }) => name));
  assert.equal(new Set(names).size, names.length);
});
