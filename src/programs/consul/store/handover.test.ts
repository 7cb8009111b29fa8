import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../base/prng.ts";
import { applyPlan } from "../testing/node.ts";
import { handoverPages, hasSameAnswers, isHandedOver } from "./handover.ts";
import { ConsulState, TOPICS, visibleIndex } from "./state.ts";
import {
  checkKey,
  CHECKS,
  FLOOR,
  HANDOVER,
  nodeKey,
  NODES,
  serviceKey,
  SERVICES,
} from "./tables.ts";

const write = (state: ConsulState, key: string, value?: string) =>
  applyPlan(state, (plan) => plan.write(key, value));

function newState(): ConsulState {
  const state = new ConsulState();
  write(state, FLOOR.dir, "");
  return state;
}

/** What an agent knows after it has read all records. */
function loaded(from: ConsulState): ConsulState {
  const state = new ConsulState();
  for (const entry of from.under("")) state.set(entry.key, entry);
  for (const entry of from.under("")) state.touch(entry, entry.modRevision);
  state.revision = from.revision;
  return state;
}

const QUERIES = [
  ["kv/"],
  [TOPICS.key("kv/own")],
  ...[NODES, SERVICES, CHECKS].flatMap((table) => [
    [TOPICS.table(table)],
    [TOPICS.node("own", table)],
  ]),
  ...["own", "secret"].flatMap((name) => [
    [TOPICS.service(name)],
    [TOPICS.service(name), TOPICS.health(name)],
  ]),
];
const indexes = (state: ConsulState, mayRead = (_: string) => true) =>
  QUERIES.map((topics) => visibleIndex(state.changesOf(topics), state.floor, mayRead));

test("a new agent gets the same indexes, none falls, and none shows a secret", () => {
  const random = new Prng(1);
  const state = newState();
  const mayRead = (key: string): boolean => /^(kv\/own|(services|nodes)\/own\/)$/.test(key);
  for (let step = 0; step < 400; step++) {
    const name = random.chance(0.5) ? "own" : "secret";
    const before = indexes(state);
    const visible = indexes(state, mayRead);
    const writes: [string, unknown][] = [
      [`kv/${name}`, `${step}`],
      [nodeKey(name), { Node: name, Address: `${step}` }],
      [checkKey(name, "n"), { Node: name, CheckID: "n", Output: `${step}` }],
      [serviceKey("own", name), { Node: "own", ID: name, Service: name, Port: step }],
      [checkKey("own", name), { Node: "own", CheckID: name, ServiceID: name, ServiceName: name }],
    ];
    const [key, record] = writes[random.below(writes.length)];
    const changed = applyPlan(state, (plan) =>
      random.chance(0.4) ? plan.delete(key) : plan.put(key, record as object),
    );
    if (name === "secret") assert.deepEqual(indexes(state, mayRead), visible);
    else if (changed.length > 0) assert.ok(indexes(state, mayRead).includes(state.revision));
    assert.ok(indexes(state).every((index, at) => index >= before[at]));
    const other = loaded(state);
    for (const page of handoverPages(state)!) other.addRemovals(page.Removals);
    assert.deepEqual(indexes(other), indexes(state));
    assert.deepEqual(indexes(other, mayRead), indexes(state, mayRead));
  }
});

test("a handover counts with its last page, and only for agents that watched all pages", () => {
  for (const [count, length, pageCount] of [
    [513, 1, 2],
    [64, 40_000, 64],
    [65, 40_000],
    [1, 66_000],
  ]) {
    const state = newState();
    state.revision = 5;
    state.addRemovals(
      Array.from({ length: count }, (_, at) => ({ Topic: `${at}`.padEnd(length), Revision: 2 })),
    );
    const pages = handoverPages(state);
    assert.equal(pages?.length, pageCount);
    if (pages) assert.equal(pages.flatMap(({ Removals }) => Removals).length, count);
    for (const page of pages ?? []) {
      assert.ok(!isHandedOver(state, 5));
      applyPlan(state, (plan) => plan.put(HANDOVER.dir, page));
    }
    assert.equal(isHandedOver(state, 5), pages !== null);
    assert.equal(isHandedOver(state, 6), false);
    write(state, FLOOR.dir, "");
    assert.equal(isHandedOver(state, 5), true);
    assert.deepEqual([...state.removals()], []);
  }
});

test("an agent keeps its indexes across a gap only if no answer has changed", () => {
  const state = newState();
  for (const key of ["kv/a", "kv/b"]) write(state, key, "");
  const cases: [(next: ConsulState) => unknown, boolean][] = [
    [() => {}, true],
    [(next) => write(next, "state/renewals/s", ""), true],
    [(next) => write(next, "kv/b", ""), false],
    [(next) => write(next, "kv/b"), false],
    [(next) => write(next, "kv/c", ""), false],
    [(next) => next.floor++, false],
    [(next) => next.revision--, false],
  ];
  for (const [change, expected] of cases) {
    const next = loaded(state);
    change(next);
    assert.equal(hasSameAnswers(state, next), expected, String(change));
  }
  assert.ok(!hasSameAnswers(new ConsulState(), new ConsulState()));
});
