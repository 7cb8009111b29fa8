import assert from "node:assert/strict";
import { test } from "node:test";
import { createPutRequest } from "../../proto/gen/etcdserverpb.ts";
import type * as pb from "../../proto/gen/shardpb.ts";
import { createCommit } from "../../proto/gen/shardpb.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import { Ledger, recordProblem } from "./ledger.ts";

const LEASE = 7n;
const part = (shard: number, slot: number, steps: pb.Step[] = []): pb.Part => ({
  shard,
  slot,
  steps,
});

/** A ledger of three shards, with one lease. */
function rig() {
  const backend = openMemoryBackend();
  const ledger = new Ledger(backend, 3);
  const leases = new Set([LEASE]);
  const state = { index: 0, term: 1, compactRevision: -1, policy: 8 };
  const apply = (record: pb.RecordRecord): void => {
    state.index += 1;
    ledger.apply(
      { record },
      { ...state, hasLease: (id) => leases.has(id), revoke: (id) => leases.delete(id) },
    );
  };
  return {
    backend,
    ledger,
    leases,
    state,
    apply,
    cut: (shard: number, slots: number, logged = 0) =>
      apply({ case: "cut", value: { reports: [{ shard, slots, logged, policy: 8 }] } }),
    register: (shard: number) => apply({ case: "registration", value: { shard, leases: [LEASE] } }),
    commit: (parts: pb.Part[], revocation?: pb.Revocation) =>
      apply({
        case: "commit",
        value: {
          parts,
          takesRevision: true,
          compactRevision: -1,
          revocation,
          policy: 8,
          rule: undefined,
        },
      }),
    revisionsOf: (shard: number) =>
      ledger.unlogged(shard).map((each) => [each.slot, each.revision]),
  };
}

test("cuts give out dense revisions once, and are kept until the shard has logged them", () => {
  const { backend, ledger, cut, revisionsOf } = rig();
  cut(0, 2);
  cut(1, 1);
  cut(0, 1);
  cut(0, 5, 2);
  cut(0, 5, 4);
  assert.equal(ledger.revision, 7);
  assert.deepEqual([revisionsOf(0), revisionsOf(1)], [[[3, 5]], [[1, 4]]]);
  const reopened = new Ledger(backend, 3);
  assert.equal(reopened.revision, 7);
  for (const shard of [0, 1, 2]) {
    assert.deepEqual(reopened.count(shard), ledger.count(shard));
    assert.deepEqual(reopened.unlogged(shard), ledger.unlogged(shard));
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
  for (const shard of [0, 1])
    assert.deepEqual(revisionsOf(shard), [
      [1, 0],
      [2, 2],
    ]);
});

test("a commit is aborted if its lease or the compaction point have changed", () => {
  const value = { ...createPutRequest(), lease: LEASE };
  const steps: pb.Step[] = [{ rank: 0, op: { request: { case: "requestPut", value } } }];
  const { ledger, leases, state, commit } = rig();
  commit([part(2, 1, steps)]);
  assert.deepEqual(ledger.leaseShards(LEASE)?.shards, [2]);
  leases.clear();
  commit([part(2, 2, steps)]);
  state.compactRevision = 2;
  commit([part(2, 3)]);
  assert.deepEqual([ledger.revision, ledger.count(2).resolved], [2, 3]);
});

test("a revocation needs all shards of the lease, the same grant and the same term", () => {
  const { ledger, leases, register, commit } = rig();
  register(0);
  register(1);
  const revocation = { lease: LEASE, since: 1, term: 1 };
  commit([part(0, 1)], revocation);
  commit([part(0, 2), part(1, 1)], { ...revocation, term: 0 });
  assert.deepEqual([ledger.revision, leases.size], [1, 1]);
  commit([part(0, 3), part(1, 2)], revocation);
  assert.deepEqual([ledger.revision, leases.size, ledger.count(0).fence], [2, 0, 3]);
  register(0);
  assert.equal(ledger.leaseShards(LEASE), null);
  leases.add(LEASE);
  register(0);
  commit([part(0, 4)], revocation);
  assert.deepEqual([ledger.revision, leases.size], [2, 1]);
});

test("a commit with an operation that no shard could execute is refused", () => {
  const put = { case: "requestPut", value: createPutRequest() } as const;
  for (const op of [undefined, { request: undefined }, { request: put }]) {
    const value = { ...createCommit(), parts: [part(0, 1, [{ rank: 0, op }])] };
    assert.equal(recordProblem({ record: { case: "commit", value } }, 3), "invalid operation");
  }
});

test("a record that names no shard, an unknown one or one twice is refused", () => {
  const problemOf = (parts: pb.Part[]) =>
    recordProblem({ record: { case: "abort", value: { parts } } }, 3);
  assert.equal(problemOf([part(0, 1), part(2, 1)]), null);
  for (const parts of [[], [part(3, 1)], [part(1, 1), part(1, 1)]])
    assert.notEqual(problemOf(parts), null);
  assert.notEqual(recordProblem({ record: undefined }, 3), null);
});
