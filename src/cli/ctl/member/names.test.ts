import assert from "node:assert/strict";
import { test } from "node:test";
import { findMember } from "./names.ts";

test("a name that fits several members, or is another member's id, is refused", () => {
  const members = ["c", "twin", "twin", "1", ""].map((name, at) => ({ id: BigInt(at + 1), name }));
  assert.equal(findMember(members, "c"), 1n);
  assert.equal(findMember(members, "2"), 2n);
  assert.equal(findMember(members, "01"), 1n);
  assert.equal(findMember(members, ""), undefined);
  assert.equal(findMember(members, "d"), undefined);
  for (const given of ["twin", "1"]) assert.throws(() => findMember(members, given), /several/);
});
