import assert from "node:assert/strict";
import { test } from "node:test";
import { eventually, until, waitFor } from "./until.ts";

test("until polls while its condition is false, and names it at the time limit", async () => {
  let calls = 0;
  await until(() => ++calls === 3);
  assert.equal(calls, 3);
  await assert.rejects(
    until(() => calls < 0, { timeoutMs: 0 }),
    /for \(\) => calls < 0/,
  );
});

test("an unexpected error ends the wait at once", async () => {
  const bug = new Error("a bug");
  await assert.rejects(
    until(() => Promise.reject(bug)),
    bug,
  );
  await assert.rejects(
    waitFor("a key", () => Promise.reject(bug)),
    bug,
  );
});

test("eventually returns the first result, or reports the last error", async () => {
  let calls = 0;
  assert.equal(await eventually(() => (++calls < 3 ? assert.fail() : calls)), 3);
  await assert.rejects(
    eventually(() => assert.fail("no key"), { timeoutMs: 0 }),
    /: no key$/,
  );
});

test("waitFor takes only null and false for not yet", async () => {
  const answers = [null, false, 0, 1];
  assert.equal(await waitFor("a number", async () => answers.shift()), 0);
});
