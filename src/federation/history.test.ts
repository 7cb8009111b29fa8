import assert from "node:assert/strict";
import { test } from "node:test";
import {
  contains,
  continuesWith,
  epochOf,
  forkOf,
  hasForked,
  isInEpoch,
  isSameEpoch,
  lacksReleased,
  mayInstall,
  pointOf,
} from "./history.ts";
import { EAST, federation, LINEAGE, TestSite, WEST } from "./testing/test-site.ts";

/**
 * The record of a primary after one put for each letter. "-" continues the term, and any other
 * letter begins one. Term "b" begins with an entry that concerns only the cluster itself. As
 * with random request ids, equal entries follow only equal entries.
 */
function after(letters: string) {
  const { east } = federation();
  for (const [at, letter] of letters.split("").entries()) {
    if (letter !== "-") east.term += 1;
    if (letter === "b") east.log.push({ ...east.log.at(-1)!, index: east.log.length + 1 });
    east.put(letters.slice(0, at + 1));
  }
  return east.shared;
}

function words(length: number): string[] {
  if (length === 0) return [""];
  return ["", ...words(length - 1).flatMap((word) => ["-", "a", "b"].map((next) => word + next))];
}

test("a history contains exactly its prefixes, and forks where the entries first differ", () => {
  const all = words(3).map((word) => [word, after(word)] as const);
  for (const [a, own] of all) {
    for (const [b, other] of all) {
      assert.equal(contains(own, pointOf(other)), a.startsWith(b), `${a} and ${b}`);
      assert.equal(lacksReleased(own, pointOf(other)), !a.startsWith(b), `${a} and ${b}`);
      const isFork = !a.startsWith(b) && !b.startsWith(a);
      const isProvable = other.sourceIndex <= own.sourceIndex || /^-*$/u.test(b);
      if (!isFork || isProvable)
        assert.equal(hasForked(own, pointOf(other)), isFork, `${a} and ${b}`);
      const differing = a.split("").findIndex((letter, at) => letter !== b[at]);
      const common = differing < 0 ? a.length : differing;
      const { revision, sequence } = forkOf(own, other);
      for (const puts of [revision - 1, sequence - 2])
        assert.equal(Math.min(puts, a.length, b.length), common, `${a} and ${b}`);
    }
  }
});

test("histories without a common timeline have only the empty state in common", () => {
  const stranger = new TestSite(EAST);
  stranger.init({ lineage: LINEAGE, epochId: 5 });
  for (const own of [undefined, stranger.shared])
    assert.deepEqual(forkOf(own, after("a")), { revision: 1, sequence: 0 });
});

test("a promotion forks at its starting point, and contains no point of the epoch before", () => {
  const { east, west } = federation();
  east.put("kept");
  west.mirror(east);
  const point = pointOf(west.shared);
  east.put("lost");
  west.promote();
  west.put("a", "b", "c");
  assert.deepEqual(forkOf(east.shared, west.shared), { revision: 2, sequence: 3 });
  assert.ok(!contains(west.shared, point) && contains(west.shared, pointOf(west.shared)));
});

test("the same entry at another index begins another timeline", () => {
  const ids = [[], ["x"]].map((keys) => {
    const { east } = federation();
    east.put(...keys);
    east.term += 1;
    east.put("same");
    return pointOf(east.shared).timeline;
  });
  assert.ok(ids[0] !== ids[1] && ids.every(Number.isSafeInteger));
});

test("only the latest 128 timelines are kept, and a point before them passes", () => {
  assert.ok(!contains(after("a".repeat(128)), pointOf(after("c"))));
  assert.ok(contains(after("a".repeat(129)), pointOf(after("c"))));
  assert.ok(lacksReleased(after("a".repeat(128)), pointOf(after("c"))));
  assert.ok(!lacksReleased(after("a".repeat(129)), pointOf(after("c"))));
});

test("an epoch without an id has no timelines and no digest", () => {
  const east = new TestSite(EAST);
  east.init({ lineage: LINEAGE });
  east.term += 1;
  east.put("a");
  const { shared } = east;
  assert.deepEqual(shared.timelines, []);
  assert.equal(shared.digest, 0);
  assert.equal(pointOf(shared).timeline, 0);
});

test("an epoch is identified by its id, its number and its primary together", () => {
  const shared = after("");
  const epoch = epochOf(shared);
  const point = pointOf(shared);
  assert.ok(isSameEpoch(epoch, { ...epoch }) && isInEpoch(shared, point));
  for (const field of ["id", "number", "primary"])
    assert.ok(!isSameEpoch(epoch, { ...epoch, [field]: 9 }), field);
  for (const field of ["epoch", "epochId"])
    assert.ok(!contains(shared, { ...point, [field]: 9 }), field);
});

test("an epoch continues only the very requests that it began with", () => {
  const { east, west } = federation();
  east.put("a", "z");
  west.mirror(east);
  west.promote();
  const next = epochOf(west.shared);
  east.progress(WEST);
  assert.ok(continuesWith(east.shared, next), "a report is no request");
  for (const field of ["previousId", "previousNumber", "previousPrimary", "sequence", "digest"])
    for (const value of [0, 999])
      assert.ok(!continuesWith(east.shared, { ...next, [field]: value }), field);
  const rolledBack = federation().east;
  rolledBack.put("b", "z");
  assert.ok(!continuesWith(rolledBack.shared, next), "as many requests, but other ones");
  assert.equal(west.shared.digest, 0);
});

test("a standby installs only a primary's seed that has its history or a later epoch", () => {
  const { west, north } = federation();
  north.promote();
  const own = after("a");
  for (const [theirs, source, expected] of [
    [after("a"), EAST, true],
    [after("a-"), EAST, true],
    [after("a-"), WEST, false],
    [after(""), EAST, false],
    [after("b-"), EAST, false],
    [north.shared, north.site.id, true],
    [{ ...north.shared, lineage: 5 }, north.site.id, false],
  ] as const)
    assert.equal(mayInstall(own, source, theirs), expected);
  assert.ok(mayInstall(undefined, EAST, own) && !mayInstall(undefined, WEST, own));
  assert.ok(!mayInstall(north.shared, EAST, west.shared));
});
