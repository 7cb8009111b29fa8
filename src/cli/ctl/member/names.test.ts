import assert from "node:assert/strict";
import { test } from "node:test";
import { findMember } from "./names.ts";

test("a name that fits several members, or is another member's id, is refused", () => {
  const members = ["c", "twin", "twin", "1", ""].map((name, at) => ({ id: BigInt(at + 1), name }));
  assert.deepEqual(
    ["c", "2", "01", "", "d"].map((given) => findMember(members, given)),
    [1n, 2n, 1n, undefined, undefined],
  );
  for (const given of ["twin", "1"]) assert.throws(() => findMember(members, given), /several/);
});
