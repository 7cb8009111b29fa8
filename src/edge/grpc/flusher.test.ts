import assert from "node:assert/strict";
import { BusyClock } from "../../sim/world/busy-clock.ts";
import { test } from "node:test";
import { Flusher } from "./flusher.ts";
import type { Flushable } from "./flusher.ts";
import { Scheduler, SLICE_MS } from "../../platform/sched/scheduler.ts";

interface Rig {
  readonly clock: BusyClock;
  readonly flusher: Flusher;
  readonly order: string[];
  /** A connection with `slices` slices to send, each of which takes `costMs`. */
  connection(name: string, slices: number, costMs?: number): Flushable;
  iterate(): void;
}

function newRig(): Rig {
  const clock = new BusyClock();
  const order: string[] = [];
  return {
    clock,
    flusher: new Flusher(clock, new Scheduler(clock), () => {}),
    order,
    connection(name, slices, costMs = 0): Flushable {
      let left = slices;
      return {
        flushDue: false,
        fullWatches: 0,
        get backlogged() {
          return left > 0 && left < slices;
        },
        flush() {
          order.push(name);
          clock.spentMs += costMs;
          left -= 1;
          return left > 0;
        },
      };
    },
    iterate: () => {
      for (let left = clock.waiting; left > 0; left -= 1) clock.step(0);
    },
  };
}

test("a small reply goes before the next slice of a large one that was there first", () => {
  const { flusher, order, connection, iterate } = newRig();
  flusher.add(connection("large", 4));
  iterate();
  flusher.add(connection("small", 1));
  iterate();
  assert.deepEqual(order.slice(0, 3), ["large", "small", "large"]);
});

test("large replies alternate, and none is left out when time is short", () => {
  const { flusher, order, connection, iterate } = newRig();
  for (const name of ["a", "b", "c"]) flusher.add(connection(name, 4, SLICE_MS.bulk));
  for (let i = 0; i < 12; i += 1) iterate();
  assert.deepEqual(order.slice(3), ["a", "b", "c", "a", "b", "c", "a", "b", "c"]);
});

test("a large reply gets on however many small ones there are", () => {
  const { flusher, order, connection, iterate } = newRig();
  flusher.add(connection("large", 3));
  iterate();
  for (let round = 0; round < 2; round += 1) {
    for (let i = 0; i < 40; i += 1) flusher.add(connection("small", 1, SLICE_MS.bulk));
    iterate();
  }
  assert.equal(order.filter((name) => name === "large").length, 3);
});

test("the small replies of a busy iteration all leave in it, but those of a flood do not", () => {
  for (const [count, sent] of [
    [40, 40],
    [1000, 80],
  ] as const) {
    const { flusher, order, connection, iterate } = newRig();
    for (let i = 0; i < count; i += 1) flusher.add(connection("small", 1, 0.03));
    iterate();
    assert.equal(order.length, sent);
  }
});

test("a reply goes before the events of other connections, also if its own has events", () => {
  const { flusher, order, connection, iterate } = newRig();
  const watching = Array.from({ length: 1000 }, (_, at) => connection(`events ${at}`, 1, 0.03));
  for (const each of watching) flusher.add(each, false);
  flusher.add(connection("reply", 1));
  flusher.add(watching[900]!);
  flusher.add(watching[900]!, false);
  for (let i = 0; i < 20; i += 1) iterate();
  const others = watching.map((_, at) => `events ${at}`).toSpliced(900, 1);
  assert.deepEqual(order, ["reply", "events 900", ...others]);
});

test("under a flood of replies and of events, each kind gets about half of the time", () => {
  const { flusher, order, connection, iterate } = newRig();
  for (let i = 0; i < 2000; i += 1) {
    flusher.add(connection("reply", 1, 0.01));
    flusher.add(connection("events", 1, 0.01), false);
  }
  for (let i = 0; i < 5; i += 1) iterate();
  const share = order.filter((name) => name === "events").length / order.length;
  assert.ok(share > 0.4 && share < 0.6, `events got ${share} of the flushes`);
});
