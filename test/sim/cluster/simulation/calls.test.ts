import assert from "node:assert/strict";
import { test } from "node:test";
import { Code } from "../../../../src/rpc/rpc.ts";
import type { Outcome } from "../../sim-member.ts";
import { errorOf } from "./calls.ts";

const GRANT = "Lease/LeaseGrant";
const EXISTS_TEXT = "etcdserver: lease already exists";
const EXISTS = failed(Code.failedPrecondition, EXISTS_TEXT);
const TIMED_OUT = failed(Code.unavailable, "etcdserver: request timed out");
/** Each of these says that the attempt has had no effect. */
const WITHOUT_EFFECT = [
  failed(Code.unavailable, "there is no connection available"),
  failed(Code.unavailable, "etcdserver: no leader"),
  failed(Code.failedPrecondition, "etcdserver: rpc not supported for learner"),
  failed(Code.deadlineExceeded, "context deadline exceeded"),
];

function failed(code: Code, text: string): Outcome {
  return { ok: false, code, text };
}

test("a grant may find its own lease after an attempt with an unknown outcome", () => {
  assert.equal(errorOf(GRANT, EXISTS, [null]), null);
  assert.equal(errorOf(GRANT, EXISTS, [TIMED_OUT]), null);
  assert.equal(errorOf(GRANT, EXISTS, [TIMED_OUT, ...WITHOUT_EFFECT]), null);
});

test("a grant must not find its own lease if no earlier attempt can have had an effect", () => {
  assert.equal(errorOf(GRANT, EXISTS, []), EXISTS_TEXT);
  for (const outcome of WITHOUT_EFFECT) {
    assert.equal(errorOf(GRANT, EXISTS, [outcome]), EXISTS_TEXT, JSON.stringify(outcome));
  }
});

test("an unknown outcome excuses no other method and no other error", () => {
  assert.equal(errorOf("Lease/LeaseRevoke", EXISTS, [null]), EXISTS_TEXT);
  assert.equal(errorOf(GRANT, failed(Code.unknown, EXISTS_TEXT), [null]), EXISTS_TEXT);
  assert.equal(errorOf(GRANT, failed(Code.failedPrecondition, "other"), [null]), "other");
});
