import assert from "node:assert/strict";
import { test } from "node:test";
import { createPutRequest } from "../../proto/gen/etcdserverpb.ts";
import type * as pb from "../../proto/gen/shardpb.ts";
import { createCommit } from "../../proto/gen/shardpb.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import { Ledger, recordProblem } from "./ledger.ts";
import { Routing } from "./routing.ts";

const LEASE = 7n;
const REVOCATION = { lease: LEASE, since: 1, term: 1, index: 0, hasKeys: true, allowsAbsent: true };
const part = (group: number, slot: number, steps: pb.Step[] = []): pb.Part => ({
  group,
  slot,
  steps,
});

/** A ledger of three groups, with one lease. */
function rig() {
  const backend = openMemoryBackend();
  const ledger = new Ledger(backend, Routing.even(6, 3));
  const leases = new Set([LEASE]);
  const state = { index: 0, term: 1, compactRevision: -1, policy: 8 };
  const apply = (record: pb.RecordRecord): void => {
    state.index += 1;
    ledger.apply(
      { record },
      {
        ...state,
        hasLease: (id) => leases.has(id),
        hasGroup: (group) => group < 5,
        revoke: ({ lease }) => leases.delete(lease),
      },
    );
  };
  return {
    backend,
    ledger,
    leases,
    state,
    apply,
    cut: (group: number, slots: number, logged = 0, barrier = 0) =>
      apply({
        case: "cut",
        value: { reports: [{ group, slots, logged, policy: 8, barrier, leader: 0n, term: 0 }] },
      }),
    register: (group: number) => apply({ case: "registration", value: { group, leases: [LEASE] } }),
    commit: (parts: pb.Part[], revocation?: pb.Revocation, fields: Partial<pb.Commit> = {}) =>
      apply({
        case: "commit",
        value: {
          ...createCommit(),
          parts,
          takesRevision: true,
          compactRevision: -1,
          revocations: revocation === undefined ? [] : [revocation],
          policy: 8,
          ...fields,
        },
      }),
    revisionsOf: (group: number) =>
      ledger.unlogged(group).map((each) => [each.slot, each.revision]),
  };
}

test("cuts give out dense revisions once, and are kept until the group has logged them", () => {
  const { backend, ledger, cut, revisionsOf } = rig();
  cut(0, 2);
  cut(1, 1);
  cut(0, 1);
  cut(0, 5, 2);
  cut(0, 5, 4);
  assert.equal(ledger.revision, 7);
  assert.deepEqual([revisionsOf(0), revisionsOf(1)], [[[3, 5]], [[1, 4]]]);
  const reopened = new Ledger(backend, Routing.even(6, 3));
  assert.equal(reopened.revision, 7);
  for (const group of [0, 1, 2]) {
    assert.deepEqual(reopened.count(group), ledger.count(group));
    assert.deepEqual(reopened.unlogged(group), ledger.unlogged(group));
  }
});

test("writes and commits that were checked under another policy get no revision", () => {
  const { ledger, state, cut, commit, revisionsOf } = rig();
  cut(0, 1);
  state.policy = 9;
  cut(0, 3);
  commit([part(0, 4)]);
  assert.deepEqual([ledger.revision, revisionsOf(0).flat()], [2, [1, 2, 2, 0, 4, 0]]);
});

test("a commit after the abort of one freeze aborts the others; a later abort does nothing", () => {
  const { ledger, apply, commit, revisionsOf } = rig();
  apply({ case: "abort", value: { parts: [part(0, 1)] } });
  commit([part(0, 1), part(1, 1)]);
  commit([part(0, 2), part(1, 2)]);
  apply({ case: "abort", value: { parts: [part(1, 2)] } });
  assert.equal(ledger.revision, 2);
  for (const group of [0, 1])
    assert.deepEqual(revisionsOf(group), [
      [1, 0],
      [2, 2],
    ]);
});

test("a commit is aborted if its lease or the compaction point have changed", () => {
  const value = { ...createPutRequest(), lease: LEASE };
  const steps: pb.Step[] = [{ rank: 0, op: { request: { case: "requestPut", value } } }];
  const { ledger, leases, state, commit } = rig();
  commit([part(2, 1, steps)]);
  assert.deepEqual(ledger.leaseGroups(LEASE)?.groups, [2]);
  leases.clear();
  commit([part(2, 2, steps)]);
  state.compactRevision = 2;
  commit([part(2, 3)]);
  assert.deepEqual([ledger.revision, ledger.count(2).resolved], [2, 3]);
});

test("a revocation needs all groups of the lease, the same grant and the same term", () => {
  const { ledger, leases, register, commit } = rig();
  register(0);
  register(1);
  const revocation = REVOCATION;
  commit([part(0, 1)], revocation);
  commit([part(0, 2), part(1, 1)], { ...revocation, term: 0 });
  assert.deepEqual([ledger.revision, leases.size], [1, 1]);
  commit([part(0, 3), part(1, 2)], revocation);
  assert.deepEqual([ledger.revision, leases.size, ledger.count(0).fence], [2, 0, 3]);
  register(0);
  assert.equal(ledger.leaseGroups(LEASE), null);
  leases.add(LEASE);
  register(0);
  commit([part(0, 4)], revocation);
  assert.deepEqual([ledger.revision, leases.size], [2, 1]);
});

test("an absent group gets a barrier, which voids the slots that it has not reported", () => {
  const { ledger, leases, register, commit, cut } = rig();
  register(0);
  register(1);
  commit([part(0, 1)], { ...REVOCATION, allowsAbsent: false }, { absent: [1] });
  assert.deepEqual([leases.size, ledger.count(1).resolved], [1, 0]);
  commit([part(0, 2)], { ...REVOCATION, hasKeys: false }, { absent: [1] });
  assert.deepEqual(ledger.unlogged(1)[0]!.ended, [{ lease: LEASE, revision: 2, mayBeEmpty: true }]);
  cut(1, 5);
  assert.equal(ledger.revision, 2);
  cut(1, 3, 0, 1);
  assert.equal(ledger.revision, 4);
});

test("a split needs new groups with the old one's shards, and they inherit its leases", () => {
  const { backend, ledger, register, commit } = rig();
  const split = (slot: number, ...ranges: [number, number, number][]): readonly number[] => {
    const successors = ranges.map(([group, first, end]) => ({
      shards: { group, first, end },
      slots: 9,
    }));
    commit([part(1, slot)], undefined, { successors });
    return ledger.routing.all;
  };
  register(1);
  assert.deepEqual(split(1, [3, 2, 3], [4, 3, 5]), [0, 1, 2]);
  assert.deepEqual(split(2, [3, 2, 3], [5, 3, 4]), [0, 1, 2]);
  assert.deepEqual(split(3, [3, 2, 3], [0, 3, 4]), [0, 1, 2]);
  assert.deepEqual(split(4, [3, 2, 3], [4, 3, 4]), [0, 2, 3, 4]);
  ledger.remove(1);
  const reopened = new Ledger(backend, Routing.even(6, 3));
  assert.deepEqual(reopened.leaseGroups(LEASE)!.groups, [3, 4]);
  assert.deepEqual([reopened.has(1), reopened.count(4).resolved], [false, 9]);
});

test("a record about an unknown group changes nothing, since that group may have split", () => {
  const { ledger, cut, register, commit } = rig();
  cut(9, 1);
  register(9);
  commit([part(9, 1)]);
  assert.deepEqual([ledger.revision, ledger.has(9), ledger.leaseGroups(LEASE)], [1, false, null]);
});

test("a commit with an operation that no group could execute is refused", () => {
  const put = { case: "requestPut", value: createPutRequest() } as const;
  for (const op of [undefined, { request: undefined }, { request: put }]) {
    const value = { ...createCommit(), parts: [part(0, 1, [{ rank: 0, op }])] };
    assert.equal(recordProblem({ record: { case: "commit", value } }), "invalid operation");
  }
});

test("a record that names no group, or one twice, is refused", () => {
  const problemOf = (parts: pb.Part[]) =>
    recordProblem({ record: { case: "abort", value: { parts } } });
  assert.equal(problemOf([part(0, 1), part(2, 1)]), null);
  for (const parts of [[], [part(1, 1), part(1, 1)]]) assert.notEqual(problemOf(parts), null);
  assert.notEqual(recordProblem({ record: undefined }), null);
});
