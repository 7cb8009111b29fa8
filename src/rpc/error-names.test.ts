/** The texts that a member sends keep the names by which programs and the console know them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { etcdErrorName, isErrorNamed } from "../wire/grpc/error-names.ts";
import { WIRE_ERRORS } from "./errors.ts";

test("each name belongs to exactly these errors of a member", () => {
  const expected = [
    ["MessageTooLarge", /reply is above/u],
    ["AuthFailed", /authentication failed/u],
    ["LeaseNotFound", /requested lease not found/u],
    ["UserEmpty", /user name is empty/u],
  ] as const;
  const errors = Object.values(WIRE_ERRORS);
  for (const [name, text] of expected) {
    const named = errors.filter((error) => isErrorNamed(error, name));
    assert.ok(named.length > 0, name);
    assert.deepEqual(
      named,
      errors.filter(({ message }) => text.test(message)),
    );
  }
});

test("the details that a client adds to a status do not change its name", () => {
  const error = { grpcMessage: WIRE_ERRORS.noSpace.message, message: 'key "larger than max"' };
  assert.ok(isErrorNamed(error, "Compacted", "NoSpace"));
  assert.ok(!isErrorNamed(error, "MessageTooLarge"));
});

test("other values and texts have no name", () => {
  for (const value of [null, undefined, 8, {}]) assert.ok(!isErrorNamed(value, "NoSpace"));
  assert.equal(etcdErrorName("constructor"), undefined);
});
