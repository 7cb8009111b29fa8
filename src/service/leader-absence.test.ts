import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../sim/world/clock.ts";
import { LeaderAbsence } from "./leader-absence.ts";

/** A member that has just lost its leader. `call` admits a call as the service does. */
function newRig(silentTicks = 0) {
  const clock = new VirtualClock();
  const state = { hasLeader: true };
  const absence = new LeaderAbsence(clock, 10, () => state.hasLeader);
  absence.tick(silentTicks);
  state.hasLeader = false;
  const outcomes: string[] = [];
  const call = (name: string, mayBeResumed = false): (() => void) | void => {
    const verdict = absence.affectsCalls ? absence.verdict(mayBeResumed) : null;
    if (typeof verdict === "function") return verdict(() => void call(name, mayBeResumed));
    outcomes.push(verdict === null ? name : `${name}: ${verdict.message}`);
  };
  const tick = (count: number): void => {
    for (let at = 0; at < count; at += 1) {
      if (absence.tick(0)) outcomes.push("streams end");
      clock.runFor(100);
    }
  };
  return { clock, state, outcomes, call, tick };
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

test("a call is refused two election timeouts after the last contact with the leader", () => {
  const { outcomes, call, tick } = newRig(10);
  tick(9);
  call("waiting");
  assert.deepEqual(outcomes, []);
  tick(1);
  call("new");
  assert.deepEqual(outcomes, ["waiting: etcdserver: no leader", "new: etcdserver: no leader"]);
});

test("a stream that may be a resumed one lives for as long as an open stream", () => {
  const { outcomes, call, tick } = newRig(10);
  call("early", true);
  tick(20);
  call("late", true);
  call("unary");
  tick(19);
  assert.deepEqual(outcomes.splice(0), ["unary: etcdserver: no leader"]);
  tick(1);
  assert.deepEqual(outcomes, [
    "streams end",
    "early: etcdserver: no leader",
    "late: etcdserver: no leader",
  ]);
});

test("a pause of the process ends nothing", () => {
  const { clock, state, outcomes, call, tick } = newRig();
  call("waiting");
  clock.runFor(60_000);
  tick(1);
  state.hasLeader = true;
  tick(1);
  assert.deepEqual(outcomes, ["waiting"]);
});
