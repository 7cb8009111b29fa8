import assert from "node:assert/strict";
import { test } from "node:test";
import { createFence, createProgress } from "../proto/gen/federationpb.ts";
import { SynchronousState } from "../proto/gen/skeinpb.ts";
import { PrimaryDuties, SILENT_MS } from "./duties.ts";
import { Fencing } from "./fencing.ts";
import { VACANT } from "./shared.ts";
import { mode, NORTH, siteOf, synchronous, WEST, witness } from "./testing/test-site.ts";
import type { WitnessLease } from "./witness/witness-lease.ts";

const { OFF, JOINING, ACTIVE, LEAVING } = SynchronousState;

function primary(dropAfterMs = 0) {
  const { east } = synchronous(dropAfterMs);
  const lease = { isRecorded: true };
  const fencing = new Fencing(east.context(), () => false);
  const duties = new PrimaryDuties(east.context(), fencing, lease as WitnessLease);
  const after = (ms: number): number[] => {
    east.nowMs += ms;
    duties.tick();
    return [east.shared.state, east.shared.waitsFor];
  };
  const report = (lagMs = 0): void => duties.progressed({ ...createProgress(), site: WEST, lagMs });
  after(0);
  return { east, lease, fencing, duties, after, report };
}

test("a silent standby is dropped only after its limit, and returns once caught up", () => {
  assert.deepEqual(primary().after(1e9), [ACTIVE, WEST]);
  const { after, report, duties } = primary(3000);
  after(1000);
  report();
  assert.deepEqual(after(3000), [ACTIVE, WEST]);
  assert.deepEqual(after(1), [LEAVING, WEST]);
  assert.deepEqual(after(0), [OFF, 0]);
  assert.deepEqual(after(0), [OFF, 0]);
  report(2001);
  assert.deepEqual(after(0), [OFF, 0]);
  report();
  assert.deepEqual(after(2001), [OFF, 0]);
  report(2000);
  assert.deepEqual(after(2000), [JOINING, WEST]);
  after(SILENT_MS - 2000);
  assert.equal(duties.isConnected(WEST), true);
  assert.equal(duties.isConnected(NORTH), false);
  after(1);
  assert.ok(!duties.isConnected(WEST));
});

test("writes wait for the next standby, but only once the witness has released the last", () => {
  for (const [change, next] of [
    [mode(""), [OFF, 0]],
    [mode("north", 3000), [JOINING, NORTH]],
    [{ case: "remove", value: siteOf(WEST) }, [JOINING, VACANT]],
  ] as const) {
    const { east, lease, after } = primary();
    east.control(change);
    lease.isRecorded = false;
    assert.deepEqual(after(0), [LEAVING, WEST]);
    assert.deepEqual(after(9000), [LEAVING, WEST]);
    lease.isRecorded = true;
    assert.deepEqual(after(0), next);
    assert.deepEqual(after(0), next);
    assert.deepEqual(after(3000), next);
  }
});

test("a witness is removed only after it has recorded that", () => {
  const { east, lease, after } = primary();
  for (const endpoints of [["w"], []]) east.control(witness(endpoints));
  for (const isRecorded of [false, true]) {
    lease.isRecorded = isRecorded;
    after(0);
    assert.equal(east.shared.witness === undefined, isRecorded);
  }
});

test("only an unfenced leader drops a standby, but any member steps down for a later epoch", () => {
  const { east, fencing, after } = primary(3000);
  east.isLeader = false;
  after(9000);
  east.isLeader = true;
  assert.deepEqual(after(3000), [ACTIVE, WEST], "silence counts from the election");
  east.control({ case: "fence", value: createFence() });
  assert.deepEqual(after(9000), [ACTIVE, WEST]);
  east.isLeader = false;
  for (const epoch of [1, 2]) {
    fencing.heard(epoch);
    after(0);
    assert.equal(east.state.isPrimary, epoch === 1);
  }
});
