import assert from "node:assert/strict";
import { test } from "node:test";
import { federation, siteOf, WEST } from "../testing/test-site.ts";
import { GivenPromises } from "./given-promises.ts";
import type { Verification } from "./verification.ts";

const ROSTER = { standbys: [], promiseMs: 8000 };

/** A member of `west` that started long ago. `apply` settles its oldest proposal. */
function member() {
  const { west } = federation();
  const proposals: ((isApplied: boolean) => void)[] = [];
  const context = west.context({ propose: (_change, done) => proposals.push(done!) > 0 });
  Object.assign(context.host.group, { term: 1 });
  const verification = { covers: (): boolean => true };
  const promises = new GivenPromises(context, verification as unknown as Verification);
  promises.tick();
  west.nowMs = 100_000;
  const results: unknown[] = [];
  const note = (result: unknown): void => void results.push(result);
  const apply = (isApplied = true): unknown => {
    proposals.shift()!(isApplied);
    return results.pop();
  };
  return { west, context, promises, verification, results, note, apply };
}

test("a swap needs a committed intent, with no promise just before it in the log", () => {
  const { promises, note, apply } = member();
  for (let count = 0; count < 3; count += 1) promises.intend(ROSTER, note);
  assert.equal(apply(), null);
  assert.equal(apply(false), "this cluster has no quorum");
  promises.promised(false);
  assert.match(String(apply()), /has promised.*try again in 8 s/u);
});

test("a promise that ends only after the intent was proposed forbids the swap", () => {
  const { west, promises, note, apply } = member();
  promises.promised(false);
  west.nowMs += 7999;
  promises.intend(ROSTER, note);
  west.nowMs += 1;
  assert.match(String(apply()), /has promised/u);
  promises.intend(ROSTER, note);
  assert.equal(apply(), null);
});

test("a promise is not verified if an intent has entered the log before it", () => {
  const { promises, verification, note, apply } = member();
  promises.give(undefined, { site: siteOf(WEST), isServing: false }, note);
  verification.covers = () => false;
  assert.deepEqual(apply(), { isVerified: false });
});

test("a cluster does not promise for another one", () => {
  const { promises, results, note } = member();
  for (const other of [{ id: 9 }, { urls: ["http://copy"] }, { voters: ["a", "b", "c"] }]) {
    promises.give(undefined, { site: { ...siteOf(WEST), ...other }, isServing: true }, note);
    assert.equal(results.pop(), "another cluster answers at its URLs");
  }
});

test("a request without a cluster gets no promise, nor does one after a takeover", () => {
  const { west, promises, results, note } = member();
  promises.give(undefined, { site: undefined, isServing: true }, note);
  assert.equal(results.pop(), "another cluster answers at its URLs");
  west.promote();
  promises.give(undefined, { site: siteOf(WEST), isServing: true }, note);
  assert.equal(results.pop(), "it has taken over");
});

test("an unverified standby promises only to a serving primary, and only with a quorum", () => {
  const { promises, verification, results, note, apply } = member();
  verification.covers = () => false;
  promises.give(undefined, { site: siteOf(WEST), isServing: false }, note);
  assert.match(String(results.pop()), /has restarted or tried to take over/u);
  promises.give(undefined, { site: siteOf(WEST), isServing: true }, note);
  assert.equal(apply(false), "this cluster has no quorum");
});

test("only a promise to a serving primary keeps a standby from planning a takeover", () => {
  const { promises } = member();
  promises.promised(false);
  assert.equal(promises.objection(ROSTER), null);
  promises.promised(true);
  assert.match(promises.objection(ROSTER)!, /has promised/u);
});

test("a new term counts as a promise", () => {
  const { west, context, promises } = member();
  Object.assign(context.host.group, { term: 2 });
  assert.match(promises.objection(ROSTER)!, /may have promised/u);
  west.nowMs += ROSTER.promiseMs;
  assert.equal(promises.objection(ROSTER), null);
});

test("a promise is reported until it ends, or the standby takes over", () => {
  const { west, promises } = member();
  west.shared.witness = { endpoints: [], ttlSeconds: 8 };
  promises.promised(true);
  promises.tick();
  assert.match(promises.problem.text, /no fail-over is possible/u);
  west.nowMs += ROSTER.promiseMs;
  assert.equal(promises.isPromised, false, "after its end");
  promises.promised(true);
  west.promote();
  assert.equal(promises.isPromised, false, "at a primary");
  west.stored.shared = undefined;
  assert.equal(promises.isPromised, false, "without data");
});
