import assert from "node:assert/strict";
import { test } from "node:test";
import { type Failure, testMutants } from "./kills.ts";
import { CONTROL, ROOT } from "./mutant.ts";

/** Tests the mutant "bug" with seeds 1 to 3. `failing` has the seeds that fail in each root. */
async function judge(
  failing: Record<string, readonly number[]>,
  details: Partial<Failure<number>> = {},
  args: readonly string[] = [],
  fires?: string,
) {
  const lines: string[] = [];
  const { failed } = await testMutants(
    {
      mutants: [{ ...CONTROL, name: "bug", fires }],
      trialsOf: () => [1, 2, 3],
      search: async (root, trials) => {
        const trial = trials.find((seed) => failing[root]?.includes(seed));
        return trial === undefined ? null : { trial, text: "a write is lost", ...details };
      },
    },
    args,
    { withMutant: ({ name }, use) => use(name), print: (line) => void lines.push(line) },
  );
  return { failed, output: lines.join("\n") };
}

test("a seed that also fails without the mutant does not kill it", async () => {
  const { failed, output } = await judge({ bug: [2], control: [2], [ROOT]: [2] });
  assert.equal(failed, 1);
  assert.match(output, /NOT FOUND {2}bug/u);
});

test("a later seed that fails only with the mutant kills it", async () => {
  const { failed, output } = await judge({ bug: [2, 3], control: [2], [ROOT]: [2] });
  assert.equal(failed, 0);
  assert.match(output, /found {2}bug: 3/u);
});

test("a suite that kills the control fails, even if it finds every mutant", async () => {
  const { failed, output } = await judge({ bug: [3], control: [1] });
  assert.equal(failed, 1);
  assert.match(output, /FAILED {2}control/u);
});

test("a malformed mutant is not killed", async () => {
  for (const details of [
    { text: "m1 has ended\nReferenceError: Cannot access 'term' before initialization" },
    { text: "TypeError: node.gone is not a function" },
    { isUnrelated: true },
  ]) {
    const { failed, output } = await judge({ bug: [1] }, details);
    assert.equal(failed, 1);
    assert.match(output, /MALFORMED {2}bug/u);
  }
});

test("a mutant that names an assertion is killed only by that assertion", async () => {
  assert.equal((await judge({ bug: [1] }, {}, [], "write is lost")).failed, 0);
  const { failed, output } = await judge({ bug: [1] }, {}, [], "log: a gap");
  assert.equal(failed, 1);
  assert.match(output, /NOT FOUND {2}bug/u);
});

test("the control can run alone, and must pass a trial", async () => {
  const args = ["--only", "control"];
  assert.equal((await judge({}, {}, args)).failed, 0);
  assert.equal((await judge({ control: [1], [ROOT]: [1] }, {}, args)).failed, 1);
});

test("a pattern without a match is no success", async () => {
  await assert.rejects(judge({}, {}, ["--only", "typo"]), /matches no mutant/u);
});
