import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../base/prng.ts";
import { utf8 } from "../../base/testing/bytes.ts";
import { createPutRequest } from "../../proto/gen/etcdserverpb.ts";
import type * as pb from "../../proto/gen/shardpb.ts";
import {
  createCommit,
  createMove,
  createPlacementChange,
  createReport,
} from "../../proto/gen/shardpb.ts";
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
  assert.deepEqual(revisionsOf(0), [[3, 5]]);
  assert.deepEqual(revisionsOf(1), [[1, 4]]);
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
  assert.equal(ledger.revision, 2);
  assert.deepEqual(revisionsOf(0).flat(), [1, 2, 2, 0, 4, 0]);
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
  assert.equal(ledger.revision, 2);
  assert.equal(ledger.count(2).resolved, 3);
});

test("a revocation needs all groups of the lease, the same grant and the same term", () => {
  const { ledger, leases, register, commit } = rig();
  register(0);
  register(1);
  const revocation = REVOCATION;
  commit([part(0, 1)], revocation);
  commit([part(0, 2), part(1, 1)], { ...revocation, term: 0 });
  assert.equal(ledger.revision, 1);
  assert.equal(leases.size, 1);
  commit([part(0, 3), part(1, 2)], revocation);
  assert.equal(ledger.revision, 2);
  assert.equal(leases.size, 0);
  assert.equal(ledger.count(0).fence, 3);
  register(0);
  assert.equal(ledger.leaseGroups(LEASE), null);
  leases.add(LEASE);
  register(0);
  commit([part(0, 4)], revocation);
  assert.equal(ledger.revision, 2);
  assert.equal(leases.size, 1);
});

test("an absent group gets a barrier, which voids the slots that it has not reported", () => {
  const { ledger, leases, register, commit, cut } = rig();
  register(0);
  register(1);
  commit([part(0, 1)], { ...REVOCATION, allowsAbsent: false }, { absent: [1] });
  assert.equal(leases.size, 1);
  assert.equal(ledger.count(1).resolved, 0);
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
  assert.equal(reopened.has(1), false);
  assert.equal(reopened.count(4).resolved, 9);
});

test("a record about an unknown group changes nothing, since that group may have split", () => {
  const { ledger, cut, register, commit } = rig();
  cut(9, 1);
  register(9);
  commit([part(9, 1)]);
  assert.equal(ledger.revision, 1);
  assert.equal(ledger.has(9), false);
  assert.equal(ledger.leaseGroups(LEASE), null);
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

function putWith(lease: bigint): pb.Step {
  const value = { ...createPutRequest(), key: utf8("a"), lease };
  return { rank: 0, op: { request: { case: "requestPut", value } } };
}

const reportOf = (fields: Partial<pb.Report>) => ({ ...createReport(), policy: 8, ...fields });
const HALVES = [3, 4].map((group) => ({
  shards: { group, first: group - 1, end: group },
  slots: 9,
}));

/** Asserts that a restart would find the same ledger. */
function assertStored({ backend, ledger, leases }: ReturnType<typeof rig>): void {
  const viewOf = (each: Ledger) => [
    each.revision,
    each.routing.table,
    [0, 1, 2, 3, 4].map((group) => [each.has(group), each.count(group), each.unlogged(group)]),
    [...leases].map((lease) => each.leaseGroups(lease)),
  ];
  assert.deepEqual(viewOf(new Ledger(backend, Routing.even(6, 3))), viewOf(ledger));
}

test("a report is news with more slots after the barrier, more logged ones or a newer term", () => {
  const { ledger, register, commit, cut } = rig();
  register(0);
  commit([], REVOCATION, { absent: [0] });
  cut(0, 3, 1, 1);
  const isNews = (fields: object) =>
    ledger.isNews(reportOf({ slots: 3, logged: 1, barrier: 1, ...fields }));
  assert.ok([{ slots: 4 }, { logged: 2 }, { term: 1 }].every(isNews));
  assert.deepEqual([{}, { slots: 4, barrier: 0 }, { group: 9, term: 1 }].filter(isNews), []);
  cut(0, 9, 2, 0);
  cut(0, 9, 2, 2);
  assert.equal(ledger.revision, 4);
  assert.equal(ledger.count(0).resolved, 3);
  assert.equal(ledger.count(0).logged, 2);
});

test("a group's leader changes only with a newer term, and its logged slot never falls", () => {
  const { ledger, apply } = rig();
  const seen = [2, 2, 1, 3].map((term, at) => {
    const report = reportOf({ term, leader: BigInt(at + 1), slots: at + 5, logged: at % 2 });
    apply({ case: "cut", value: { reports: [report] } });
    const { leader, logged } = ledger.count(0);
    return `${leader} ${logged}`;
  });
  assert.deepEqual(seen, ["1 0", "1 1", "1 1", "4 1"]);
});

test("a commit gives each group its own steps, and needs all its leases and freezes", () => {
  const { ledger, commit, revisionsOf } = rig();
  const plain = [putWith(0n)];
  const leased = [putWith(LEASE)];
  commit([part(0, 1, plain), part(1, 1, leased)]);
  assert.deepEqual(ledger.unlogged(0)[0]!.steps, plain);
  assert.deepEqual(ledger.unlogged(1)[0]!.steps, leased);
  commit([part(0, 2, leased), part(1, 2, [putWith(99n)])]);
  commit([part(0, 3, leased), part(1, 4)]);
  assert.equal(revisionsOf(0).join(" "), "1,2 2,0 3,0");
  assert.equal(revisionsOf(1).join(" "), "1,2 2,0");
  assert.deepEqual(ledger.unlogged(0)[1]!.steps, []);
  assert.equal(ledger.count(0).fence, 0);
  assert.equal(ledger.isRegistered(LEASE, 0), false);
  assert.equal(ledger.isRegistered(LEASE, 1), true);
});

test("a commit sets a valid rule from the compaction point on, without a revision", () => {
  const world = rig();
  world.state.compactRevision = 1;
  const rules = ["/a/", "/a/b/"].map((prefix) => ({ prefix: utf8(prefix), segments: 2 }));
  for (const [at, rule] of rules.entries())
    world.commit([part(0, at + 1)], undefined, { rule, takesRevision: false, compactRevision: 1 });
  const { revision, routing } = world.ledger;
  assert.deepEqual(routing.table.rules, [rules[0]]);
  assert.equal(routing.table.since, 1);
  assert.equal(revision, 1);
  assert.equal(world.revisionsOf(0).join(" "), "1,0 2,0");
  assertStored(world);
});

test("a group is registered once, and leases that differ in any bit are kept apart", () => {
  const { ledger, leases, apply } = rig();
  for (let bit = 0; bit < 64; bit += 1) {
    const lease = BigInt.asIntN(64, LEASE ^ (1n << BigInt(bit)));
    leases.add(lease);
    for (const group of [2, 0, 2])
      apply({ case: "registration", value: { group, leases: [99n, lease] } });
    assert.deepEqual(ledger.leaseGroups(lease), { since: 3 * bit + 1, groups: [0, 2] });
  }
  assert.equal(ledger.leaseGroups(LEASE), null);
  assert.equal(ledger.isRegistered(99n, 0), false);
});

test("each revocation of a commit stands by itself, and takes a revision only for keys", () => {
  const { ledger, leases, state, apply, commit } = rig();
  const ids = [1n, 2n, 3n, 4n];
  for (const id of ids) leases.add(id);
  apply({ case: "registration", value: { group: 0, leases: ids } });
  const revocations = [...ids, 3n].map((lease) => {
    const since = lease === 2n ? 5 : 1;
    return { ...REVOCATION, lease, since, hasKeys: lease > 1n, allowsAbsent: false };
  });
  commit([part(0, 1)], undefined, { revocations, policy: 7 });
  assert.equal(leases.size, 5);
  state.compactRevision = 1;
  commit([part(0, 2), part(1, 1)], undefined, { revocations, absent: [2] });
  const { revision, ended } = ledger.unlogged(0)[1]!;
  assert.deepEqual(
    ended.map((it) => [it.lease, it.revision, it.mayBeEmpty].join()),
    ["1,0,false", "3,2,false", "4,3,false"],
  );
  assert.equal(revision, 2);
  assert.equal(ledger.revision, 3);
  assert.deepEqual([...leases], [LEASE, 2n]);
  const counts = [0, 1, 2].map((group) => ledger.count(group));
  assert.deepEqual(
    counts.map((it) => [it.resolved, it.lastRevision, it.fence, it.barrier].join()),
    ["2,3,2,0", "1,0,0,0", "0,0,0,0"],
  );
});

test("only one absent group fills the revision of a lease that may have no keys", () => {
  for (const hasKeys of [true, false]) {
    const { ledger, register, commit } = rig();
    for (const group of [0, 1, 2]) register(group);
    commit([part(0, 1)], { ...REVOCATION, hasKeys }, { absent: [1, 2] });
    const all = [0, 1, 2].flatMap((group) => ledger.unlogged(group));
    assert.deepEqual(
      all.map((it) => [it.revision, it.isBarrier, it.ended[0]!.mayBeEmpty].join()),
      ["2,false,false", `2,true,${!hasKeys}`, "2,true,false"],
    );
  }
});

test("the revision survives the removal of a split group, and only such a group is removed", () => {
  const world = rig();
  const { ledger, cut, commit, revisionsOf } = world;
  cut(1, 4);
  assert.throws(() => ledger.remove(1), /a group with shards/);
  commit([part(1, 5)], undefined, { successors: HALVES });
  const { logged, imported, lastRevision } = ledger.count(3);
  assert.equal(logged, 9);
  assert.equal(imported, 9);
  assert.equal(lastRevision, 5);
  assert.equal(revisionsOf(1).join(" "), "1,2 5,0");
  commit([part(3, 10)], undefined, {
    successors: [{ shards: { group: 1, first: 2, end: 3 }, slots: 0 }],
  });
  assert.deepEqual(ledger.routing.all, [0, 2, 3, 4], "the id of the old group is not new");
  assertStored(world);
  ledger.remove(1);
  assertStored(world);
  assert.equal(ledger.revision, 5);
  assert.equal(ledger.count(1).resolved, 0);
  assert.deepEqual(ledger.unlogged(1), []);
});

test("a restored ledger continues after the snapshot's revision, with its leases", () => {
  const world = rig();
  world.backend.put("cluster", utf8("clusterVersion"), utf8("3.7.0"));
  world.ledger.beginAt(50);
  world.ledger.restoreRegistration(LEASE, 1);
  assertStored(world);
  world.cut(0, 1);
  assert.deepEqual(world.revisionsOf(0), [[1, 51]]);
  assert.equal(world.ledger.count(2).lastRevision, 50);
  assert.deepEqual(world.ledger.leaseGroups(LEASE), { since: 0, groups: [1] });
});

test("only a revocation has absent groups, and a split names one group and new shards", () => {
  const one = [part(0, 1)];
  const two = [part(0, 1), part(1, 1)];
  const revocations = [REVOCATION];
  for (const [fields, problem] of [
    [{ parts: [part(0, 1, [putWith(0n)])] }, null],
    [
      { parts: [...one, part(1, 1, [putWith(0n), { rank: 1, op: undefined }])] },
      "invalid operation",
    ],
    [{ absent: [1], revocations }, null],
    [{ parts: one, absent: [1] }, "invalid operation"],
    [{ parts: one, absent: [0], revocations }, "invalid groups"],
    [{ parts: one, successors: HALVES }, null],
    [{ parts: two, successors: HALVES }, "invalid operation"],
    [{ parts: one, successors: [...HALVES, { shards: undefined, slots: 0 }] }, "invalid operation"],
  ] satisfies [Partial<pb.Commit>, string | null][]) {
    const value = { ...createCommit(), ...fields };
    assert.equal(recordProblem({ record: { case: "commit", value } }), problem);
  }
});

test("a cut names each group once, and a registration is always well formed", () => {
  const problemOf = (...groups: number[]) => {
    const reports = groups.map((group) => reportOf({ group }));
    return recordProblem({ record: { case: "cut", value: { reports } } });
  };
  assert.equal(problemOf(0, 1), null);
  assert.equal(problemOf(1, 1), "invalid groups");
  const value = { group: 0, leases: [LEASE] };
  assert.equal(recordProblem({ record: { case: "registration", value } }), null);
});

test("a placement is checked by its own rules, and leaves the ledger alone", () => {
  const { ledger, apply } = rig();
  const value = { ...createPlacementChange(), moves: [createMove()] };
  assert.equal(recordProblem({ record: { case: "placement", value } }), "invalid placement");
  apply({ case: "placement", value });
  assert.equal(ledger.revision, 1);
});

test("any cuts and commits number the slots as a simple list does, also after a restart", () => {
  const prng = new Prng(1);
  const world = rig();
  const { ledger, state, cut, commit } = world;
  /** For each group, the revision of each slot. */
  const model: number[][] = [[], [], []];
  let last = 1;
  for (let step = 0; step < 200; step += 1) {
    state.policy = prng.pick([8, 8, 8, 9]);
    const next = (): number => (state.policy === 8 ? ++last : 0);
    const group = prng.below(3);
    const own = model[group]!;
    if (prng.below(3) > 0) {
      const slots = Math.max(0, own.length + prng.pick([-1, 0, 1, 2, 40]));
      cut(group, slots, Math.max(0, own.length - prng.below(5)));
      while (own.length < slots) own.push(next());
    } else {
      const parts = model.map((slots, at) =>
        part(at, slots.length + prng.pick([0, 1, 1, 1, 1, 2])),
      );
      const frozen = model.filter((slots, at) => parts[at]!.slot === slots.length + 1);
      const revision = frozen.length === parts.length ? next() : 0;
      commit(parts);
      for (const slots of frozen) slots.push(revision);
    }
    const { resolved, logged, lastRevision } = ledger.count(group);
    assert.equal(ledger.revision, last);
    assert.equal(resolved, own.length);
    assert.equal(lastRevision, Math.max(0, ...own));
    const kept = ledger.unlogged(group).flatMap(({ slot, slots, revision }) => {
      assert.ok(slots > 0 && slot + slots - 1 > logged, "a logged resolution is forgotten");
      const revisions = Array.from({ length: slots }, (_, at) => revision && revision + at);
      return revisions.filter((_, at) => slot + at > logged);
    });
    assert.deepEqual(kept, own.slice(logged));
    assertStored(world);
  }
});
