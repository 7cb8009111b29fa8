import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { CallMemory } from "./call-memory.ts";
import { Failure, failOn, type Flow, Flows } from "./flows.ts";
import { type WindowLimits, Windows } from "./windows.ts";

/** The first letter of a request's id is its client, and the second its connection. */
function rig(limits: WindowLimits) {
  const clock = new VirtualClock();
  const flows = new Flows(clock);
  const windows = new Windows(flows, limits);
  const account = new MemoryBudget().account("pendingReads");
  const started = new Map<string, (error: "noSpace" | null) => void>();
  const outcomes: Record<string, string> = {};
  function* work(id: string): Flow<string> {
    failOn(yield* flows.wait<"noSpace">(Infinity, (done) => started.set(id, done)));
    return "done";
  }
  const add = (id: string, { name = "", bytes = 0, untilMs = 1000, isClosed = false } = {}) => {
    const request = new CallMemory(account, null, id[0], id[1]);
    request.take(bytes);
    if (isClosed) request[Symbol.dispose]();
    flows.run(windows.within(name, request, untilMs, work(id)), (outcome) => {
      outcomes[id] = outcome instanceof Failure ? outcome.code : outcome;
      assert.equal(request.onClose.size, 0);
    });
    return request;
  };
  /** The requests that have started after `ms` more. */
  const after = (ms = 0): string => {
    clock.runFor(ms);
    return [...started.keys()].join(" ");
  };
  const end = (id: string, error: "noSpace" | null = null): string => {
    started.get(id)!(error);
    return after();
  };
  return { flows, outcomes, add, after, end };
}

test("a request that succeeds or fails gives its place to exactly one other", () => {
  const { outcomes, add, after, end } = rig({ places: 2 });
  for (const id of "abcde") add(id);
  assert.equal(after(), "a b");
  assert.equal(end("b"), "a b c");
  assert.equal(end("a", "noSpace"), "a b c d");
  assert.deepEqual(outcomes, { a: "noSpace", b: "done" });
});

test("a window remembers its used places while nothing waits, and binds only its name", () => {
  const { add, after, end } = rig({ places: 2 });
  for (const id of "ab") add(id);
  end("a");
  for (const id of "cd") add(id);
  add("e", { name: "other" });
  assert.equal(after(), "a b c e");
});

test("waiting clients take turns, and so do their connections", () => {
  const { add, after, end } = rig({ places: 1 });
  for (const id of ["z", "ax1", "ax2", "ay1", "bx1"]) add(id);
  for (const id of ["z", "ax1", "bx1", "ay1"]) end(id);
  assert.equal(after(), "z ax1 bx1 ay1 ax2");
});

test("a request takes another place for each 128 KiB, and returns what it took", () => {
  for (const [bytes, started] of [
    [128 * 1024 - 1, "a b c"],
    [128 * 1024, "a b"],
    [1024 * 1024, "a"],
  ] as const) {
    const { add, after, end } = rig({ places: 3 });
    add("a", { bytes }).take(-bytes);
    for (const id of "bcde") add(id);
    assert.equal(after(), started);
    assert.equal(end("a"), "a b c d");
  }
});

test("a request that is late or cancelled never runs, and takes no place", () => {
  for (const limits of [{ places: 1 }, { places: 1, lateError: "noSpace" }] as WindowLimits[]) {
    const { outcomes, add, after, end } = rig(limits);
    add("closed", { isClosed: true });
    add("a");
    add("late", { untilMs: 10 });
    add("cancelled")[Symbol.dispose]();
    add("b");
    after(9);
    assert.deepEqual({ ...outcomes }, { closed: "stopped", cancelled: "stopped" });
    assert.equal(after(1), "a");
    assert.equal(end("a"), "a b");
    assert.equal(outcomes["late"], limits.lateError ?? "timeout");
  }
});

test("a slow request goes on without its place, and does not return it twice", () => {
  const { outcomes, add, after, end } = rig({ places: 1, heldMsMax: 50 });
  for (const id of "abc") add(id);
  assert.equal(after(49), "a");
  assert.equal(after(1), "a b");
  assert.equal(end("a"), "a b");
  assert.equal(end("b"), "a b c");
  assert.deepEqual(outcomes, { a: "done", b: "done" });
});

test("a stop ends thousands of waiting requests without starting one", () => {
  const { flows, outcomes, add, after } = rig({ places: 1 });
  for (let id = 0; id < 3000; id += 1) add(String(id));
  flows.stop();
  assert.equal(after(), "0");
  assert.deepEqual(Object.values(outcomes), Array(3000).fill("stopped"));
});
