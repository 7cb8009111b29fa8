import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../base/prng.ts";
import type { WritePlan } from "../store/plan.ts";
import { ConsulState } from "../store/state.ts";
import { checkKey, deadlineKey, serviceKey } from "../store/tables.ts";
import { applyPlan, testNode } from "../testing/node.ts";
import { removeService, setMaintenance } from "./changes.ts";
import {
  adoptable,
  adoptTags,
  instancesToCompare,
  reconcile,
  reconcileDeadlines,
} from "./reconcile.ts";

const WEB = { Name: "web", Check: { CheckID: "c", TTL: "100s", Status: "passing" } };
const recordsOf = (state: ConsulState) =>
  [...state.under(serviceKey("a")), ...state.under(checkKey("a"))].map(({ record }) => record);

function setUp() {
  const node = testNode();
  const catalog = new ConsulState();
  const { records } = node;
  const write = (planner: (plan: WritePlan) => void): void => {
    for (const id of instancesToCompare(records, catalog, applyPlan(catalog, planner)))
      records.unsent.add(id);
  };
  /** Sends until nothing is left, and returns the number of transactions. */
  const send = (): number => {
    const before = catalog.revision;
    for (const id of records.unsent) {
      assert.ok(catalog.revision < before + 20, "the agent never stops writing");
      records.unsent.delete(id);
      adoptTags(records, catalog, id);
      write((plan) => {
        reconcile(plan, records, id);
        reconcileDeadlines(plan, "a", records.instance(id));
      });
    }
    return catalog.revision - before;
  };
  return { ...node, catalog, write, send };
}

test("after any changes, restores and foreign writes, the catalog equals the agent", () => {
  for (let seed = 1; seed <= 20; seed++) {
    const random = new Prng(seed);
    const pick = <T>(...all: T[]): T => all[random.below(all.length)];
    const { records, catalog, register, advance, write, send } = setUp();
    let backup = catalog.under("");
    for (let step = 0; step < 60; step++) {
      const ID = pick("1", "2", "x/y");
      const CheckID = pick("c", "d", "e");
      const key = pick<string>(serviceKey("a", ID), checkKey("a", CheckID));
      const registration = () =>
        register(
          { ID, Name: pick("web", "db"), Tags: [pick("x", "y")], Check: { ...WEB.Check, CheckID } },
          pick(true, false),
        );
      pick<() => unknown>(
        registration,
        registration,
        () => records.change((plan) => removeService(plan, "a", ID)),
        () => records.change((plan) => setMaintenance(plan, "a", "", pick("", null))),
        () => advance(60_000),
        () => write((plan) => plan.delete(key)),
        () =>
          write((plan) =>
            catalog
              .only<object>(key)
              .forEach(({ record }) =>
                plan.put<object>(key, { ...record, Tags: [], ServiceID: "z" }),
              ),
          ),
        () => (backup = catalog.under("")),
        () => {
          for (const entry of catalog.under("")) catalog.set(entry.key, undefined);
          for (const entry of backup) catalog.set(entry.key, entry);
          for (const id of instancesToCompare(records, catalog)) records.unsent.add(id);
        },
      )();
      if (random.chance(0.6)) continue;
      send();
      assert.deepEqual(recordsOf(catalog), recordsOf(records.state), `seed ${seed}`);
      for (const { record } of catalog.under(deadlineKey("a")))
        assert.ok(records.instance(record.ServiceID).Service);
    }
    send();
    const successor = testNode().records;
    successor.restore(adoptable(catalog, "a"));
    assert.deepEqual(recordsOf(successor.state), recordsOf(records.state), `seed ${seed}`);
  }
});

test("records that no caller gave to this agent are neither removed nor adopted", () => {
  const { catalog, write, send } = setUp();
  write((plan) => {
    plan.put(serviceKey("a", "x"), { Node: "a", ID: "x" });
    plan.put(checkKey("a", "x"), { Node: "a", CheckID: "x" });
    plan.put(checkKey("a", "serfHealth"), { Node: "a", CheckID: "serfHealth", IsLocal: true });
    plan.put(serviceKey("ab", "x"), { Node: "ab", ID: "x", IsLocal: true });
  });
  assert.equal(send(), 0);
  assert.deepEqual(adoptable(catalog, "a"), [{ ID: "", Service: null, Checks: [] }]);
});

test("a new status is sent at once, and a new note only after the delay", () => {
  const { register, beat, advance, send, catalog, write, check } = setUp();
  const output = () => {
    send();
    return catalog.get(checkKey("a", "c"))!.record.Output;
  };
  register(WEB);
  assert.equal(send(), 1);
  advance(10_000);
  beat("c", "passing", "1");
  advance(4999);
  beat("c", "passing", "2");
  assert.equal(output(), "");
  advance(1);
  assert.equal(output(), "2");
  beat("c", "passing", "3");
  assert.equal(output(), "2");
  beat("c", "warning", "4");
  beat("c", "warning", "5");
  assert.equal(output(), "5");
  beat("c", "passing", "x".repeat(200));
  write((plan) => plan.put(checkKey("a", "c"), { ...check("c"), Output: "x".repeat(128) }));
  assert.equal(send(), 0, "a full store has shortened the output");
});

test("a successor finds each deadline, early by at most a quarter of the TTL", () => {
  const { register, beat, advance, send, catalog } = setUp();
  register({ ...WEB, Checks: [{ CheckID: "d", TTL: "1s" }] });
  for (const [ms, deadlineMs] of [
    [0, 100_000],
    [25_000, 100_000],
    [1, 125_001],
  ]) {
    advance(ms);
    beat("c");
    send();
    assert.equal(adoptable(catalog, "a")[1].Checks[0].DeadlineUnixMs, 1e12 + deadlineMs);
  }
});

test("with EnableTagOverride, the catalog decides the tags until the next registration", () => {
  for (const [EnableTagOverride, Service, expected] of [
    [true, "web", "theirs"],
    [false, "web", "own"],
    [true, "db", "own"],
  ] as const) {
    const { register, send, write, catalog, check } = setUp();
    const listed = () => {
      send();
      return catalog.get(serviceKey("a", "web"))!.record;
    };
    register({ ...WEB, Tags: ["own"], EnableTagOverride });
    const before = listed();
    write((plan) =>
      plan.put(serviceKey("a", "web"), { ...before, Service, Tags: ["theirs"], Port: 9 }),
    );
    assert.deepEqual(listed(), { ...before, Tags: [expected] });
    assert.deepEqual(check("c")!.ServiceTags, [expected]);
    register({ ...WEB, Tags: ["new"], EnableTagOverride });
    assert.deepEqual(listed().Tags, ["new"]);
  }
});
