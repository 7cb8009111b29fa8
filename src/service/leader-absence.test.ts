import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../sim/world/clock.ts";
import { LeaderAbsence } from "./leader-absence.ts";

/** A member that has just lost its leader. `call` admits a call as the dispatcher does. */
function newRig() {
  const clock = new VirtualClock();
  const state = { hasLeader: true };
  const absence = new LeaderAbsence(clock, 1000, () => state.hasLeader);
  absence.check();
  state.hasLeader = false;
  const outcomes: string[] = [];
  const call = (name: string): (() => void) | void => {
    const verdict = absence.verdict();
    if (typeof verdict === "function") return verdict(() => void call(name));
    outcomes.push(verdict?.message ?? name);
  };
  return { clock, state, outcomes, call };
}

test("calls wait through an election, and then run in their order", () => {
  const { clock, state, outcomes, call } = newRig();
  call("first");
  call("cancelled")!();
  clock.runFor(505);
  state.hasLeader = true;
  call("second");
  clock.runFor(10);
  assert.deepEqual(outcomes, ["first", "second"]);
});

test("two election timeouts after the loss, waiting calls fail, and new ones fail at once", () => {
  const { clock, outcomes, call } = newRig();
  clock.runFor(1900);
  call("waiting");
  assert.deepEqual(outcomes, []);
  clock.runFor(110);
  call("new");
  assert.deepEqual(outcomes, ["etcdserver: no leader", "etcdserver: no leader"]);
});
