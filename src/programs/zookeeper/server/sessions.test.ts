import assert from "node:assert/strict";
import { test } from "node:test";
import { Code } from "../protocol/codes.ts";
import type { Proposal } from "../store/appender.ts";
import { MachineRig } from "../testing/machine-rig.ts";
import { ZkSessions } from "./sessions.ts";

const EXPIRY = { type: "expire", session: 1, fence: 1 } as const;

/** Session 1 belongs to the instance "a", and has a timeout of 3 s. */
function setUp(own: string, instances: string[], zxidBound = 2) {
  const rig = new MachineRig();
  rig.apply({ type: "expire", session: 2, fence: 2 });
  const proposals: Proposal[] = [];
  const sessions = new ZkSessions(rig.machine, own, (each) => proposals.push(each));
  const sweep = (nowMs: number, startMs = nowMs): number => {
    sessions.presence = { startMs, zxidBound, instances };
    sessions.sweep(nowMs);
    return proposals.length;
  };
  const attach = () => {
    const timer = sessions.track(rig.machine.sessions.get(1)!, "host", 0);
    timer.disconnect = () => (timer.disconnect = null);
    return timer;
  };
  return { rig, sessions, proposals, sweep, attach };
}

test("a silent session is disconnected after its timeout, and then expires once", () => {
  const { sweep, attach, proposals } = setUp("a", ["b", "a"]);
  const timer = attach();
  assert.equal(sweep(3000), 0);
  assert.equal(timer.disconnect === null, false);
  assert.equal(sweep(3001), 0);
  assert.equal(timer.disconnect === null, true);
  assert.equal(sweep(3500), 0);
  assert.equal(sweep(3501), 1);
  assert.equal(sweep(9000), 1);
  assert.deepEqual(proposals[0].entry, EXPIRY);
  proposals[0].done(Code.quotaExceeded);
  assert.equal(sweep(12_500), 1, "a refused expiry waits again");
  assert.equal(sweep(12_501), 2, "a refused expiry waits again");
});

test("a client that has got events is given the time to notice the silence", () => {
  const { sweep, attach } = setUp("a", ["a"]);
  attach().sentMs = 3000;
  assert.equal(sweep(5500), 0);
  assert.equal(sweep(5501), 1);
});

test("an outage disconnects after a third of the timeout, and stops the timer", () => {
  const { sessions, sweep, attach } = setUp("a", ["a"]);
  const timer = attach();
  assert.equal(sweep(1100, 100), 0);
  assert.equal(timer.disconnect === null, false);
  assert.equal(sweep(1101, 100), 0);
  assert.equal(timer.disconnect === null, true);
  assert.equal(sweep(9000, 1000), 0, "time that is not confirmed does not count");
  sessions.excuse(8000, 9000);
  assert.equal(sweep(11_500), 0, "the outage does not count");
  assert.equal(sweep(11_501), 1, "the time before the outage counts");
});

test("an instance that has had its key again in between gets a whole timeout", () => {
  for (const isListed of [true, false]) {
    const instances = ["b"];
    const { sessions, sweep } = setUp("b", instances);
    sweep(0);
    if (isListed) instances.push("a");
    else sessions.onBatch("a", 1);
    sweep(3000);
    instances.length = 1;
    sweep(3250);
    assert.equal(sweep(6750), 0);
    assert.equal(sweep(6751), 1);
  }
});

test("a confirmation that precedes an instance's last batch does not show it to be gone", () => {
  const { sessions, sweep } = setUp("b", ["b"]);
  sessions.onBatch("a", 2);
  for (const nowMs of [0, 250, 9000]) assert.equal(sweep(nowMs), 0);
});

test("only the janitor ends a vanished instance's session, a timeout after it has noticed", () => {
  const cases = [
    [["b"], 2, 1],
    [["c", "b"], 2, 0],
    [["b", "a"], 2, 0],
    [["b"], 1, 0],
  ] as const;
  for (const [instances, zxidBound, expected] of cases) {
    const { sweep } = setUp("b", [...instances], zxidBound);
    assert.equal(sweep(9000), 0);
    assert.equal(sweep(12_500), 0);
    assert.equal(sweep(12_501), expected);
  }
});

test("a session that has ended loses its connection, and no longer counts for its host", () => {
  const { rig, sessions, attach } = setUp("a", ["a"]);
  const timer = attach();
  sessions.onChanged(1);
  assert.equal(sessions.countOf("host"), 1);
  rig.apply(EXPIRY);
  sessions.onChanged(1);
  assert.equal(sessions.countOf("host"), 0);
  assert.equal(timer.disconnect, null);
});
