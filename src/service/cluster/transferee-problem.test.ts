import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../base/testing/bytes.ts";
import {
  readProblems,
  refusalProblem,
  unreachedProblem,
  writeProblems,
} from "./transferee-problem.ts";

test("each kind of problem arrives as it was sent", () => {
  const problems = [
    unreachedProblem(2n ** 64n - 1n),
    refusalProblem("DISK_HUNG"),
    "behind",
  ] as const;
  assert.deepEqual(readProblems(utf8(writeProblems(problems))), problems);
});

test("a line that this version does not understand is still a problem", () => {
  for (const line of ["it is too hot", "unreached:", "unreached:xyz", "toString"]) {
    assert.deepEqual(readProblems(utf8(`${line}\n`)), ["unknown"], line);
  }
});
