import assert from "node:assert/strict";
import { test } from "node:test";
import type { Sliced } from "../../base/sliced.ts";
import { BusyClock } from "../../sim/world/busy-clock.ts";
import {
  GROWN_SLICE_MS_MAX,
  PACE_MS_MAX,
  type Priority,
  Scheduler,
  SLICE_MS,
  type Task,
  WATCH_SLICE_MS_MAX,
} from "./scheduler.ts";

function newRig() {
  const clock = new BusyClock();
  const order: string[] = [];
  /** A task of `steps` steps, each of which takes `costMs`. */
  const task = (name: string, steps: number, costMs = 0): Task => {
    let left = steps;
    return {
      step: () => {
        order.push(name);
        clock.spentMs += costMs;
        return (left -= 1) <= 0 ? "done" : "again";
      },
    };
  };
  /** Runs one event-loop iteration, and returns the steps that ran in it. */
  const iterate = (): string => {
    for (let left = clock.waiting; left > 0; left -= 1) clock.step(0);
    return order.splice(0).join("");
  };
  return { clock, scheduler: new Scheduler(clock), task, iterate };
}

test("each priority gets its slice in every iteration, and no more", () => {
  const { scheduler, task, iterate } = newRig();
  scheduler.add(task("i", 100, SLICE_MS.input / 3), "input");
  scheduler.add(task("b", 100, SLICE_MS.liveness / 2), "liveness");
  assert.equal(iterate(), "iiibb");
  assert.equal(iterate(), "iiibb");
});

for (const priority of ["bulk", "background"] as const) {
  test(`${priority} work gets a third of the time for which it has waited, within bounds`, () => {
    const { clock, scheduler, task, iterate } = newRig();
    const stepMs = 0.25;
    const sliceAfter = (waitMs: number): number => {
      clock.spentMs += waitMs;
      return iterate().length * stepMs;
    };
    const work = task("w", 100, stepMs);
    scheduler.add(work, priority);
    const base = SLICE_MS[priority];
    assert.equal(sliceAfter(0), base);
    assert.equal(sliceAfter(6), 2);
    assert.equal(sliceAfter(1), base);
    assert.equal(sliceAfter(500), GROWN_SLICE_MS_MAX);
    scheduler.drop(work);
    iterate();
    clock.spentMs += 500;
    scheduler.add(work, priority);
    assert.equal(sliceAfter(0), base, "idle time earns nothing");
  });
}

test("watch events that are left over get four times their wait, within a bound", () => {
  const { clock, scheduler, task, iterate } = newRig();
  scheduler.add(task("w", 100, 1), "watch");
  assert.equal(iterate().length, SLICE_MS.watch);
  clock.spentMs += 1;
  assert.equal(iterate().length, 4);
  clock.spentMs += 500;
  assert.equal(iterate().length, WATCH_SLICE_MS_MAX);
});

test("an owner with many tasks gets as many steps as an owner with one", () => {
  const { scheduler, task, iterate } = newRig();
  for (const name of "123") scheduler.add(task(name, 2), "background", "greedy");
  scheduler.add(task("a", 2), "background", "modest");
  scheduler.add(task("b", 2));
  assert.equal(iterate(), "1ab2ab3123");
});

test("scopes share one slice, and stopping one leaves the other running", () => {
  const { scheduler, task, iterate } = newRig();
  const first = scheduler.scope();
  const second = scheduler.scope();
  const costMs = SLICE_MS.background / 4;
  for (const name of "123") first.add(task(name, 100, costMs), "background", name);
  second.add(task("b", 100, costMs));
  assert.equal(iterate(), "1b2b");
  first.scope().add(task("n", 1));
  first.stop();
  first.add(task("x", 1));
  assert.equal(iterate(), "bbbb");
});

test("a task is queued once, and not run after it is dropped", () => {
  const { scheduler, task, iterate } = newRig();
  const a = task("a", 1);
  const b = task("b", 1);
  const c = task("c", 1);
  for (const each of [a, a, b]) scheduler.add(each);
  scheduler.add(c, "watch", "owner");
  scheduler.drop(b);
  scheduler.drop(c);
  assert.equal(iterate(), "a");
});

test("a step may add or drop its own task", () => {
  const { scheduler, iterate } = newRig();
  let steps = 0;
  const task: Task = {
    step: () => {
      steps += 1;
      if (steps === 1) scheduler.add(task, "background", "owner");
      else scheduler.drop(task);
      return steps === 2 ? "again" : "done";
    },
  };
  scheduler.add(task, "background", "owner");
  iterate();
  assert.equal(steps, 2);
});

test("the other tasks continue after one has thrown", () => {
  const { scheduler, task, iterate } = newRig();
  scheduler.add({ step: () => assert.fail("damaged page") }, "background", "owner");
  scheduler.add(task("a", 2), "background", "owner");
  assert.throws(iterate, /damaged page/);
  assert.equal(iterate(), "aa");
});

test("inline work of all scopes has one slice per iteration", () => {
  const { clock, scheduler, iterate } = newRig();
  assert.equal(scheduler.hasTime("request"), true);
  clock.spentMs += SLICE_MS.request;
  assert.equal(scheduler.scope().hasTime("request"), false);
  assert.equal(scheduler.hasTime("bulk"), true);
  iterate();
  assert.equal(clock.waiting, 0);
  assert.equal(scheduler.hasTime("request"), true);
});

test("a generator reports its result or its error", () => {
  const { scheduler, iterate } = newRig();
  function* work(fails: boolean): Sliced<string> {
    yield;
    if (fails) throw new Error("failed");
    return "done";
  }
  const seen: string[] = [];
  for (const fails of [false, true]) {
    scheduler.run(
      work(fails),
      (result) => seen.push(result),
      (error) => seen.push(String(error)),
    );
  }
  iterate();
  assert.deepEqual(seen, ["done", "Error: failed"]);
});

test("a throttled scope pauses between slices while writes are in flight", () => {
  const { clock, scheduler, task, iterate } = newRig();
  const transfers = scheduler.throttled(() => ({ appliedIndex: 0, lastIndex: 1 }));
  transfers.add(task("t", 3, SLICE_MS.background));
  assert.equal(iterate() + iterate() + iterate(), "t");
  clock.runFor(1000);
  assert.equal(iterate(), "tt");
});

for (const behindMs of [0, 7, Infinity]) {
  test(`work that makes output waits, within a bound, for a network ${behindMs} ms behind`, () => {
    const clock = new BusyClock();
    const startMs = clock.monotonicMs();
    const elapsedMs = (): number => clock.monotonicMs() - startMs;
    const scheduler = new Scheduler(clock, () => elapsedMs() < behindMs).scope();
    const priorities = Object.keys(SLICE_MS) as Priority[];
    const ranMs: Record<string, number> = {};
    for (const priority of priorities)
      scheduler.add(
        {
          step: () => {
            ranMs[priority] = elapsedMs();
            return "done";
          },
        },
        priority,
      );
    clock.runFor(2 * PACE_MS_MAX);
    const paced = priorities.map((priority) => [priority, Math.min(behindMs, PACE_MS_MAX)]);
    assert.deepEqual(ranMs, { ...Object.fromEntries(paced), apply: 0, liveness: 0 });
  });
}
