import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import type { Fencing } from "../fencing.ts";
import { TestCalls, TIMED_OUT, witnessed } from "../testing/test-calls.ts";
import { WEST } from "../testing/test-site.ts";
import { HeldPromises } from "./held-promises.ts";
import type { Verification } from "./verification.ts";
import type { WitnessLease } from "./witness-lease.ts";

const STANDBYS = ["http://host2", "http://host3"] as const;
const PROMISE = { isVerified: true };

/** A verified member of the primary, whose lease is running out. A promise lasts for 8 s. */
function member(t: TestContext) {
  const { east } = witnessed();
  const calls = new TestCalls(t);
  const lease = { leftMs: 3999, isRecordLost: false, problem: { text: "no answer" } };
  const verification: { proof: object | null } = { proof: {} };
  const fencing: { fence?: object } = {};
  const primary = { mayServe: false };
  const promises = new HeldPromises(
    east.context({ mayServe: () => primary.mayServe }),
    lease as WitnessLease,
    verification as Verification,
    fencing as Fencing,
  );
  const tickAt = (nowMs: number): void => {
    east.nowMs = nowMs;
    promises.tick();
  };
  const answerAll = (answer: object = PROMISE): void => {
    for (const url of STANDBYS) calls.answer(url, answer);
  };
  return { east, calls, lease, verification, fencing, primary, promises, tickAt, answerAll };
}

const ENDS: Record<string, (parts: ReturnType<typeof member>) => unknown> = {
  "the witness has lost the record": ({ lease }) => (lease.isRecordLost = true),
  "it is fenced": ({ fencing }) => (fencing.fence = {}),
  "it is not verified": ({ verification }) => (verification.proof = null),
  "it has stepped down": ({ east }) => (east.state.epoch!.primary = WEST),
  "it has its lease again": ({ lease }) => (lease.leftMs = 4000),
  "the witness is removed": ({ east, lease }) => {
    east.shared.witness = undefined;
    lease.leftMs = Number.NEGATIVE_INFINITY;
  },
};

for (const [what, change] of Object.entries(ENDS)) {
  test(`a primary drops its promises, and asks for no more, once ${what}`, (t) => {
    const parts = member(t);
    const { calls, promises, tickAt, answerAll } = parts;
    tickAt(0);
    answerAll();
    assert.equal(promises.areHeld, true);
    change(parts);
    tickAt(1000);
    assert.equal(promises.areHeld, false);
    assert.deepEqual(calls.names, []);
    assert.equal(promises.problem.text !== "", what === "it is not verified");
  });
}

test("promises count only under the verification with which they were requested", (t) => {
  const { verification, promises, tickAt, answerAll } = member(t);
  tickAt(0);
  answerAll();
  verification.proof = {};
  assert.equal(promises.areHeld, false, "before the next tick");
  tickAt(1);
  assert.equal(promises.areHeld, false, "after it");
  answerAll();
  assert.equal(promises.areHeld, true);
});

test("every standby must promise", (t) => {
  const { calls, primary, promises, tickAt } = member(t);
  primary.mayServe = true;
  tickAt(0);
  calls.answer(STANDBYS[0], PROMISE);
  calls.answer(STANDBYS[1], TIMED_OUT);
  assert.equal(promises.areHeld, false);
  assert.deepEqual(calls.rotated, [STANDBYS[1]]);
  tickAt(999);
  assert.match(promises.problem.text, /^the standby north has not promised/u);
  assert.deepEqual(calls.names, [STANDBYS[1]]);
  calls.answer(STANDBYS[1], PROMISE);
  tickAt(999);
  assert.equal(promises.problem.text, "");
  assert.match(promises.suspension.text, /no fail-over is possible/u);
});

test("a promise is trusted for 80 % of its time, counted from the request", (t) => {
  const { east, promises, tickAt, answerAll } = member(t);
  tickAt(0);
  tickAt(6399);
  answerAll();
  assert.equal(promises.areHeld, true);
  east.nowMs = 6400;
  assert.equal(promises.areHeld, false);
});

test("the promise of an unverified standby counts only while the primary still serves", (t) => {
  const { primary, promises, tickAt, answerAll } = member(t);
  for (const mayServe of [false, true]) {
    primary.mayServe = true;
    tickAt(mayServe ? 1000 : 0);
    primary.mayServe = mayServe;
    answerAll({ isVerified: false });
    assert.equal(promises.areHeld, mayServe);
  }
});

test("a member without a quorum asks for no promise", (t) => {
  const { east, calls, promises, tickAt } = member(t);
  east.hasQuorum = false;
  tickAt(0);
  assert.deepEqual(calls.names, []);
  assert.equal(promises.areHeld, false);
});

test("a member without a lease asks from its first failure until it has a lease", (t) => {
  const { calls, lease, promises, tickAt, answerAll } = member(t);
  lease.leftMs = Number.NEGATIVE_INFINITY;
  lease.problem.text = "";
  tickAt(0);
  assert.deepEqual(calls.names, []);
  lease.problem.text = "no answer";
  tickAt(0);
  answerAll();
  lease.problem.text = "";
  tickAt(0);
  assert.equal(promises.areHeld, true);
});

test("a broken connection skips no member of the standby", (t) => {
  const { calls, tickAt } = member(t);
  tickAt(0);
  calls.disconnect(STANDBYS[0]);
  assert.deepEqual(calls.rotated, []);
});

test("an unverified member reports no problem while its renewal is only late", (t) => {
  const { lease, verification, promises, tickAt } = member(t);
  verification.proof = null;
  lease.problem.text = "";
  tickAt(0);
  assert.equal(promises.problem.text, "");
});
