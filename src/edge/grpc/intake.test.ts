import { overwritingPool } from "../../base/testing/overwriting-pool.ts";
import assert from "node:assert/strict";
import { test } from "node:test";
import { BusyClock } from "../../sim/world/busy-clock.ts";
import { INTAKE_SLICE_BYTES, THROTTLED_SLICE_BYTES, THROTTLED_ITERATIONS } from "./limits.ts";
import { Intake } from "./intake.ts";
import type { InputSource } from "./intake.ts";
import { Scheduler, SLICE_MS } from "../../platform/sched/scheduler.ts";

class Source implements InputSource {
  readonly held: Uint8Array[] = [];
  readonly name: string;
  readonly rig: Rig;
  /** Time that handling a slice takes, ms. */
  readonly costMs: number;
  /** All bytes handled, in order. */
  readonly bytes: number[] = [];
  isPaused = false;

  constructor(rig: Rig, name: string, costMs: number) {
    this.rig = rig;
    this.name = name;
    this.costMs = costMs;
  }

  process(bytes: Uint8Array): void {
    assert.ok(bytes.length <= INTAKE_SLICE_BYTES, "a slice is no larger");
    this.rig.order.push(this.name);
    this.rig.clock.spentMs += this.costMs;
    for (const byte of bytes) this.bytes.push(byte);
  }

  heldChanged(): void {
    this.isPaused = this.held.length > 0;
  }

  send(slices: number, mark = 0): void {
    const chunk = new Uint8Array(slices * INTAKE_SLICE_BYTES).map((_, at) => (at + mark) & 255);
    this.rig.intake.receive(this, chunk);
    // The bytes are only valid during the call.
    chunk.fill(0xdb);
  }
}

class Rig {
  readonly clock = new BusyClock();
  readonly intake = new Intake(new Scheduler(this.clock), overwritingPool());
  readonly order: string[] = [];

  source(name: string, costMs: number): Source {
    return new Source(this, name, costMs);
  }

  /** Runs one iteration; returns what happened in it. */
  iterate(): string {
    this.order.length = 0;
    this.intake.endIteration();
    this.clock.step(0);
    return this.order.join("");
  }
}

test("what fits into the iteration is handled as it comes", () => {
  const rig = new Rig();
  const a = rig.source("a", 0.1);
  const b = rig.source("b", 0.1);
  a.send(3);
  b.send(2);
  assert.equal(rig.order.join(""), "aaabb");
  assert.equal(a.isPaused, false);
});

test("after the slice, connections continue round robin, and none reads more meanwhile", () => {
  const rig = new Rig();
  const [a, b, c] = ["a", "b", "c"].map((name) => rig.source(name, SLICE_MS.input / 2));
  a!.send(6);
  assert.equal(rig.order.join(""), "aa");
  b!.send(2);
  assert.equal(a!.isPaused, true);
  assert.equal(b!.isPaused, true);
  assert.equal(rig.iterate(), "ab");
  // A small piece of input waits for one round only.
  c!.send(1);
  assert.equal(rig.iterate(), "ab");
  assert.equal(b!.isPaused, false);
  assert.equal(rig.iterate(), "ca");
  assert.equal(rig.iterate(), "a");
  assert.equal(a!.isPaused, false);
  assert.equal(rig.iterate(), "");
});

test("bytes stay in order when more arrives while some are held", () => {
  const rig = new Rig();
  const a = rig.source("a", SLICE_MS.input);
  a.send(2, 1);
  a.send(1, 7);
  while (a.isPaused) assert.notEqual(rig.iterate(), "", "input was forgotten");
  const chunk = (slices: number, mark: number): number[] =>
    Array.from({ length: slices * INTAKE_SLICE_BYTES }, (_, at) => (at + mark) & 255);
  assert.ok(Buffer.from(a.bytes).equals(Buffer.from([...chunk(2, 1), ...chunk(1, 7)])));
});

test("a connection that was closed meanwhile is passed over", () => {
  const rig = new Rig();
  const a = rig.source("a", SLICE_MS.input);
  const b = rig.source("b", SLICE_MS.input);
  a.send(3);
  b.send(1);
  a.held.length = 0;
  assert.equal(rig.iterate(), "b");
  assert.equal(rig.iterate(), "");
});

test("after input that cost far more than its size says, little is handled without a look", () => {
  const rig = new Rig();
  // As much as a few packed messages.
  const a = rig.source("a", SLICE_MS.input);
  const chunk = (bytes: number): void => rig.intake.receive(a, new Uint8Array(bytes));
  chunk(INTAKE_SLICE_BYTES);
  assert.equal(rig.order.join(""), "a", "it was not known");
  rig.intake.throttle();
  rig.iterate();
  rig.order.length = 0;
  chunk(3 * THROTTLED_SLICE_BYTES);
  assert.equal(rig.order.join(""), "a");
  assert.equal(rig.iterate(), "a");
  assert.equal(rig.iterate(), "a");
  assert.equal(a.isPaused, false);
  for (let i = 0; i < THROTTLED_ITERATIONS; i += 1) rig.iterate();
  rig.order.length = 0;
  chunk(INTAKE_SLICE_BYTES);
  assert.equal(rig.order.join(""), "a", "all of it");
  assert.equal(a.isPaused, false);
});

test("a renewal on a quiet connection overtakes the backlog of a hundred others", () => {
  const rig = new Rig();
  for (let i = 0; i < 100; i += 1) rig.source("w", SLICE_MS.input).send(2);
  rig.intake.receive(rig.source("r", 0), new Uint8Array(30));
  assert.equal(rig.iterate(), "rw");
});

test("short inputs cannot starve long ones", () => {
  const rig = new Rig();
  rig.source("w", SLICE_MS.input).send(3);
  for (let i = 0; i < 100; i += 1) rig.intake.receive(rig.source("r", 0), new Uint8Array(512));
  for (let i = 0; i < 2; i += 1) assert.equal(rig.iterate(), `${"r".repeat(32)}w`);
});

test("when too much input waits, a light client and short inputs are still admitted", () => {
  const rig = new Rig();
  const intake = new Intake(new Scheduler(rig.clock), overwritingPool(), INTAKE_SLICE_BYTES);
  const connect = (client: string) => Object.assign(rig.source(client, SLICE_MS.input), { client });
  const chunk = new Uint8Array(2 * INTAKE_SLICE_BYTES);
  for (let count = 0; count < 4; count++) intake.receive(connect("heavy"), chunk);
  assert.equal(intake.admits(connect("heavy"), chunk), false);
  assert.equal(intake.admits(connect("heavy"), new Uint8Array(100)), true);
  assert.equal(intake.admits(connect("light"), chunk), true);
});
