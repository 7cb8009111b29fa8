import assert from "node:assert/strict";
import { test } from "node:test";
import { History } from "../sim/history.ts";
import { digestOf, type Entry, growth, lostEvents, lostWrites, wrongListings } from "./verdicts.ts";

const A: Entry = { key: "a", value: "1", revision: 2, details: "" };
const B: Entry = { key: "b", value: "2", revision: 3, details: "" };
const NO_A: Entry = { key: "a", value: null, revision: 4, details: "" };
const NO_B: Entry = { ...NO_A, key: "b" };
const ALL = [A, B, NO_A, NO_B];
const NONE = /^$/;

test("every acknowledged write must be at its revision, and no other write may appear", () => {
  assert.match(lostWrites(new History(), [], 1).join(), /no write/);
  for (const [events, last, problem] of [
    [[A, B], 3, NONE],
    [[A], 2, /revision 3 is lost/],
    [[B], 3, /revision 2 has no change/],
    [[A, { ...B, value: "1" }], 3, /revision 3 acknowledged/],
    [[A, B, NO_A], 4, /nobody did/],
  ] as const) {
    const history = new History();
    for (const { key, value, revision } of [A, B]) {
      const puts = [{ key, value: value! }];
      const write = { puts, deletes: [], ackRevision: 0, foundRevision: 0 };
      history.invoked(write);
      history.acked(write, revision, true);
    }
    assert.match(lostWrites(history, events, last).join(), problem);
  }
});

test("all watchers must receive the same events, once and in order", () => {
  assert.deepEqual(lostEvents([ALL, structuredClone(ALL)]), []);
  assert.match(lostEvents([[B, A]]).join(), /2 came late/);
  assert.match(lostEvents([[...ALL, NO_A]]).join(), /a at 4 came twice/);
  for (const other of [ALL.slice(1), ALL.slice(0, -1), ALL.with(1, { ...B, details: "x" })]) {
    assert.match(lostEvents([ALL, ALL, other]).join(), /^watchers 0 and 2/);
    assert.match(lostEvents([other, ALL]).join(), /^watchers 0 and 1/);
  }
});

test("a list or a restore must have exactly the keys of its revision", () => {
  const at = (revision: number, ...keys: Entry[]) => ({
    source: "x",
    revision,
    digest: digestOf(keys),
  });
  assert.deepEqual(wrongListings(ALL, [at(4), at(2, A), at(3, B, A)]), []);
  const changes = [{ key: "c" }, { value: "3" }, { revision: 1 }, { details: "x" }];
  const changed = changes.map((change) => at(2, { ...A, ...change }));
  for (const listing of [at(3, A), at(2, A, B), at(4, B), ...changed]) {
    assert.deepEqual(wrongListings(ALL, [listing]), [`x has wrong keys at ${listing.revision}`]);
  }
  assert.deepEqual(wrongListings(ALL, []), ["nothing was listed"]);
});

/** One sample for each minute of an hour. */
const hourOf = (valueAt: (minute: number) => number) =>
  Array.from({ length: 60 }, (_, at) => ({ progress: (at + 0.5) / 60, value: valueAt(at) }));
const step = (before: number, after: number) => hourOf((at) => (at < 40 ? before : after));

for (const [resource, what, samples, problem] of [
  ["memory", "may rise while it warms up", hourOf((at) => 10 * Math.min(at, 20)), NONE],
  ["memory", "may have bursts", hourOf((at) => (at > 50 ? 1000 : 200)), NONE],
  ["memory", "may dip", hourOf((at) => (at === 30 ? 90 : 200)), NONE],
  ["memory", "may rise by a tenth", step(200, 220), NONE],
  ["memory", "may not rise by more", step(200, 221), /more than 20/],
  ["memory", "must be measured to the end", step(1, 1).slice(0, -1), /too few/],
  ["memory", "must be measured from a third on", step(1, 1).slice(21), /too few/],
  ["descriptors", "may rise by four", step(90, 94), NONE],
  ["descriptors", "may not rise by five", step(90, 95), /more than 4/],
  ["descriptors", "may not leak at each kill", hourOf((at) => 90 + Math.floor(at / 3)), /rose/],
  ["disk", "may be a saw-tooth", hourOf((at) => 100 + (at % 15) * at), NONE],
  ["disk", "may rise by a fifth", step(100, 120), NONE],
  ["disk", "may not rise by more", step(100, 121), /more than 20/],
  ["disk", "may not keep all WAL files", hourOf((at) => 64 * Math.ceil(at / 5)), /rose/],
] as const) {
  test(`${resource} ${what}`, () => assert.match(growth(resource, samples).join(), problem));
}
