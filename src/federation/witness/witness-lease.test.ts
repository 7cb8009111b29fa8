import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import type { Fencing } from "../fencing.ts";
import { TestCalls, TIMED_OUT, witnessed } from "../testing/test-calls.ts";
import { siteOf, type TestSite, WEST } from "../testing/test-site.ts";
import { WitnessLease } from "./witness-lease.ts";
import { recordOf, type WitnessChange, type WitnessRecord } from "./witness.ts";

const GRANTED = { id: 7n, ttl: 8 };

/** A member of the primary that has begun its first read of the witness. */
function member(t: TestContext) {
  const { east } = witnessed();
  const calls = new TestCalls(t);
  const fencing = {
    fence: undefined as object | undefined,
    isChecked: true,
    epochs: [] as number[],
    heard: (epoch: number): void => void fencing.epochs.push(epoch),
    check: (_claim: unknown, done: (isChecked: boolean) => void): void => done(fencing.isChecked),
  };
  const lease = new WitnessLease(east.context(), calls.witness, fencing as unknown as Fencing);
  const record = recordOf(east.shared);
  const updateAt = (nowMs: number): void => {
    east.nowMs = nowMs;
    lease.update();
  };
  const read = (id: bigint, fields: Partial<WitnessRecord> | null = {}): void =>
    void calls.answer("read", { record: fields && { ...record, ...fields }, lease: id });
  const swap = (isSwapped: boolean) => calls.answer("swap", isSwapped) as WitnessChange;
  updateAt(0);
  return { east, calls, fencing, lease, updateAt, read, swap };
}

/** A member that got the lease at time 0. `renew` runs a round up to its read. */
function holder(t: TestContext) {
  const parts = member(t);
  const { calls, lease, read, swap, updateAt } = parts;
  read(0n);
  calls.answer("grant", GRANTED);
  swap(true);
  assert.equal(lease.isHeld, true);
  const renew = (nowMs: number, ttl = GRANTED.ttl): void => {
    updateAt(nowMs);
    calls.answer("renew", { ttl });
  };
  return { ...parts, renew };
}

function addStandby(east: TestSite): void {
  east.control({ case: "join", value: siteOf(4, "south") });
}

test("a lease is trusted for 80 % of the shorter TTL, counted from the round's start", (t) => {
  for (const [ttl, endMs] of [
    [5, 5000],
    [60, 7400],
  ] as const) {
    const { east, lease, read, renew } = holder(t);
    renew(1000, ttl);
    east.nowMs = endMs - 1;
    read(GRANTED.id);
    assert.equal(lease.leftMs, 1);
    east.nowMs = endMs;
    assert.equal(lease.isHeld, false);
    assert.notEqual(lease.rosterRefusal, null);
  }
});

test("a lease whose swap has failed is not held", (t) => {
  const { calls, lease, read, swap } = member(t);
  read(0n);
  calls.answer("grant", GRANTED);
  assert.equal(swap(false).lease, GRANTED.id);
  assert.equal(lease.isHeld, false);
});

type Holder = ReturnType<typeof holder>;

const NO_RENEWALS: Record<string, (parts: Holder) => void> = {
  "the witness has another lease": ({ read }) => read(8n),
  "an earlier primary has the record": ({ read }) => read(GRANTED.id, { epoch: 0 }),
  "the read fails": ({ calls, lease }) => {
    calls.answer("read", TIMED_OUT);
    assert.notEqual(lease.rosterRefusal, null);
  },
  "the record's history cannot be checked": ({ fencing, read }) => {
    fencing.isChecked = false;
    read(GRANTED.id);
  },
  "the member was fenced meanwhile": ({ fencing, read }) => {
    fencing.fence = {};
    read(GRANTED.id);
  },
};

for (const [what, answer] of Object.entries(NO_RENEWALS)) {
  test(`a renewal does not count if ${what}`, (t) => {
    const parts = holder(t);
    parts.renew(1000);
    answer(parts);
    assert.equal(parts.lease.leftMs, 5400);
    assert.deepEqual(parts.calls.names, []);
  });
}

test("the lease ends at once if the witness lacks it, or lacks the record", (t) => {
  for (const isRecordLost of [false, true]) {
    const { calls, lease, read, renew } = holder(t);
    renew(1000);
    if (isRecordLost) read(GRANTED.id, null);
    else read(0n);
    assert.equal(lease.isHeld, false);
    assert.equal(lease.isRecordLost, isRecordLost);
    assert.deepEqual(calls.names, isRecordLost ? [] : ["grant"]);
  }
});

test("the record of a rival or of a later epoch fences the primary", (t) => {
  for (const fields of [{ epoch: 1, primary: WEST }, { epoch: 2 }]) {
    const { calls, fencing, read } = member(t);
    read(0n, fields);
    assert.deepEqual(fencing.epochs, [fields.epoch]);
    assert.deepEqual(calls.names, []);
  }
});

test("a forced promotion is advised against a rival, and not against a later epoch", (t) => {
  for (const epoch of [1, 2]) {
    const { lease, read } = member(t);
    read(0n, { epoch, primary: WEST });
    assert.equal(lease.problem.text.includes("promote --force"), epoch === 1);
  }
});

const NO_ROUNDS: Record<string, (parts: Holder) => unknown> = {
  "is fenced": ({ fencing }) => (fencing.fence = {}),
  "has no quorum": ({ east }) => (east.hasQuorum = false),
  "has stepped down": ({ east }) => (east.state.epoch!.primary = WEST),
  "has no witness": ({ calls }) => (calls.witness.get = () => null),
};

for (const [what, change] of Object.entries(NO_ROUNDS)) {
  test(`a member that ${what} lets the lease expire`, (t) => {
    const parts = holder(t);
    change(parts);
    parts.updateAt(1000);
    assert.deepEqual(parts.calls.names, []);
  });
}

const CHANGES: Record<string, (east: TestSite) => unknown> = {
  epoch: ({ state }) => (state.epoch!.number += 1),
  primary: ({ state }) => (state.epoch!.primary = WEST),
  witness: ({ shared }) => (shared.witness = { endpoints: ["http://other"], ttlSeconds: 8 }),
};

for (const [what, change] of Object.entries(CHANGES)) {
  test(`neither a lease nor a late answer counts for another ${what}`, (t) => {
    const { east, calls, lease, updateAt } = holder(t);
    updateAt(1000);
    change(east);
    assert.equal(lease.isHeld, false);
    assert.equal(lease.isRecorded, false);
    assert.equal(lease.leftMs, Number.NEGATIVE_INFINITY);
    calls.answer("renew", GRANTED);
    assert.deepEqual(calls.names, []);
    updateAt(1000);
    assert.equal(lease.isHeld, false);
    assert.equal(lease.isRecorded, false);
    assert.deepEqual(calls.names, what === "primary" ? [] : ["read"]);
  });
}

test("a roster is written only with a lease that was renewed after its change", (t) => {
  const { east, calls, read, renew, swap } = holder(t);
  renew(1000);
  addStandby(east);
  read(GRANTED.id);
  assert.deepEqual(calls.names, [], "renewed before the change");
  renew(1000, 0);
  read(GRANTED.id);
  assert.deepEqual(calls.names, [], "not renewed");
  renew(1000);
  read(GRANTED.id);
  assert.equal(swap(true).record.roster!.standbys.length, 3);
});

test("a roster is not written with a lease that was granted before its change", (t) => {
  const { east, calls, read } = member(t);
  read(0n);
  addStandby(east);
  calls.answer("grant", GRANTED);
  assert.deepEqual(calls.names, []);
});

test("a member that lags never lowers the generation of its epoch's record", (t) => {
  const { east, calls, read, renew, swap } = holder(t);
  addStandby(east);
  renew(1);
  read(GRANTED.id, { generation: 99 });
  assert.deepEqual(calls.names, []);
  for (const [fields, written] of [
    [{ generation: 99 }, 99],
    [{ generation: 0 }, east.shared.generation],
    [{ generation: 99, epoch: 0 }, east.shared.generation],
  ] as const) {
    renew(east.nowMs + 1000);
    read(0n, fields);
    calls.answer("grant", GRANTED);
    assert.equal(swap(true).record.generation, written);
  }
});

test("a new generation is written at once, and is recorded only when its swap succeeds", (t) => {
  const { east, lease, read, renew, swap } = holder(t);
  east.shared.generation += 1;
  for (const isSwapped of [false, true]) {
    renew(1);
    read(GRANTED.id);
    swap(isSwapped);
    assert.equal(lease.isRecorded, isSwapped);
  }
});

test("rounds neither overlap nor follow each other without a pause", (t) => {
  const { east, calls, lease, read, updateAt } = holder(t);
  assert.equal(lease.rosterRefusal, null);
  updateAt(1000);
  updateAt(1000);
  calls.answer("renew", GRANTED);
  read(GRANTED.id);
  updateAt(1999);
  assert.deepEqual(calls.names, []);
  updateAt(2000);
  calls.answer("renew", TIMED_OUT);
  addStandby(east);
  updateAt(2001);
  assert.deepEqual(calls.names, []);
});

test("a primary without a witness needs neither a lease nor a record", (t) => {
  const { east, lease } = member(t);
  east.shared.witness = undefined;
  assert.equal(lease.isHeld, true);
  assert.equal(lease.isRecorded, true);
});

test("the failure of an abandoned round does not end the next one", (t) => {
  const { east } = witnessed();
  const reads: ((isCurrent: boolean) => void)[] = [];
  const context = east.context({ afterLocalRead: (done) => void reads.push(done) });
  const lease = new WitnessLease(context, new TestCalls(t).witness, {} as Fencing);
  lease.update();
  east.state.epoch!.number += 1;
  lease.update();
  reads[0]!(false);
  assert.equal(lease.problem.text, "");
});
