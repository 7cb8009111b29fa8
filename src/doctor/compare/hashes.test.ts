import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { compareHashes, type Hash, type HashSource } from "./hashes.ts";

const COMPACTED = new Error("etcdserver: mvcc: required revision has been compacted");

/** What a member answers in one round, if that is not the usual hash. */
type Answer = Partial<Hash> | Error;

/** The members a, b and c at revision 9. `answers` are those of b, one for each round. */
async function compare(answers: readonly Answer[], more: Partial<HashSource> = {}, earlier = 8) {
  const calls: string[] = [];
  const left = [...answers];
  let running = 0;
  const members = ["a", "b", "c"].map((id): HashSource => ({
    id,
    name: id,
    revision: async () => 9,
    hasKeys: async () => true,
    async hash(revision) {
      calls.push(`${id}${revision}`);
      running += 1;
      await nextTurn();
      calls.push(...(running > 1 ? ["overlap"] : []));
      running -= 1;
      const answer = id === "b" ? left.shift() : {};
      if (answer instanceof Error) throw answer;
      return { hash: 1, revision: 9, compactRevision: 4, ...answer };
    },
    ...more,
  }));
  return { result: await compareHashes(members, earlier), calls: calls.join(" ") };
}

const EQUAL = { revision: 9, byMember: { a: 1, b: 1, c: 1 } };

test("equal hashes take one call for each member, one after the other", async () => {
  assert.deepEqual(await compare([]), { result: EQUAL, calls: "a9 b9 c9" });
});

test("an idle cluster is asked for its current revision, which no member remembers", async () => {
  assert.equal((await compare([], {}, 9)).calls, "a0 b0 c0");
});

test("hashes differ only if they do so twice", async () => {
  const twice = await compare([{ hash: 2 }, { hash: 2 }]);
  assert.deepEqual(twice.result, { revision: 9, byMember: { a: 1, b: 2, c: 1 } });
  assert.deepEqual((await compare([{ hash: 2 }])).result, EQUAL);
  const once = await compare([{ hash: 2 }, COMPACTED, COMPACTED]);
  assert.match(once.result as string, /differed once/);
});

test("hashes from different compactions or revisions are not compared", async () => {
  for (const other of [{ hash: 2, compactRevision: 5 }, { hash: 2, revision: 10 }, COMPACTED]) {
    assert.deepEqual((await compare([other, other])).result, EQUAL);
    assert.match((await compare([other, other, other])).result as string, /compactions came/);
  }
});

test("the hashes of a compacted store without keys say nothing", async () => {
  const answers = [{ hash: 2 }, { hash: 2 }, { hash: 2 }];
  const empty = await compare(answers, { hasKeys: async () => false });
  assert.equal(empty.result, "the store has no keys");
  const unknown = await compare(answers, { hasKeys: () => Promise.reject(COMPACTED) });
  assert.match(unknown.result as string, /compactions came/);
});

test("no hash follows one that has timed out", async () => {
  assert.deepEqual(await compare([new Error("context deadline exceeded")]), {
    result: "b: context deadline exceeded",
    calls: "a9 b9",
  });
});

test("a bug is not reported as the failure of a member", () =>
  assert.rejects(compare([new TypeError("bug")]), TypeError));
