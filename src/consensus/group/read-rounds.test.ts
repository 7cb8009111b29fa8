import assert from "node:assert/strict";
import { test } from "node:test";
import { ReadRounds } from "./read-rounds.ts";

/** The rounds that are readable with all entries up to `index`. */
function applied(rounds: ReadRounds, index: number): readonly number[] {
  const found: number[] = [];
  rounds.applied(index, (round) => found.push(round));
  return found;
}

test("a read that arrives while a round is in flight waits for the next", () => {
  const rounds = new ReadRounds(7);
  assert.equal(rounds.begin(0), null, "nobody asked");
  assert.equal(rounds.request(), 1);
  const first = rounds.begin(0)!;
  assert.equal(rounds.request(), 2);
  assert.equal(rounds.begin(499), null);
  rounds.confirm(first, 5, 0);
  const second = rounds.begin(499)!;
  rounds.confirm(first, 9, 0);
  assert.deepEqual(applied(rounds, 4), []);
  assert.deepEqual(applied(rounds, 9), [1], "an old answer is none for the second");
  rounds.confirm(second, 9, 0);
  assert.deepEqual(applied(rounds, 9), [2]);
  assert.equal(rounds.begin(10_000), null, "nobody waits");
});

test("a lost round is answered by the next", () => {
  const rounds = new ReadRounds(7);
  rounds.request();
  assert.notEqual(rounds.begin(0), null);
  const next = rounds.begin(500)!;
  rounds.confirm(next, 3, 0);
  assert.deepEqual(applied(rounds, 3), [2]);
});

test("a late answer still confirms its round", () => {
  const rounds = new ReadRounds(7);
  rounds.request();
  const first = rounds.begin(0)!;
  rounds.request();
  const second = rounds.begin(500)!;
  rounds.confirm(first, 3, 0);
  assert.deepEqual(applied(rounds, 3), [1]);
  const third = rounds.begin(1000)!;
  rounds.confirm(second, 4, 0);
  assert.deepEqual(applied(rounds, 4), [2]);
  assert.equal(rounds.begin(2000), null, "nobody waits");
  rounds.confirm(first, 9, 0);
  rounds.confirm(third, 4, 0);
  assert.deepEqual(applied(rounds, 9), [3]);
});

test("another leader is asked at once", () => {
  const rounds = new ReadRounds(7);
  rounds.request();
  const before = rounds.begin(0)!;
  rounds.leaderChanged(true);
  rounds.confirm(before, 3, 0);
  assert.deepEqual(applied(rounds, 3), [], "the last one's answer came too late");
  const after = rounds.begin(1)!;
  rounds.confirm(after, 4, 0);
  assert.deepEqual(applied(rounds, 4), [2]);
});

test("rounds that were applied together are told once", () => {
  const rounds = new ReadRounds(7);
  for (const index of [3, 4, 5]) {
    rounds.request();
    rounds.confirm(rounds.begin(0)!, index, 0);
  }
  assert.deepEqual(applied(rounds, 4), [2]);
  assert.deepEqual(applied(rounds, 5), [3]);
});

/** Rounds that have been answered after each of `timesMs`, all before the time 0. */
function afterRounds(timesMs: readonly number[]): ReadRounds {
  const rounds = new ReadRounds(7);
  for (const ms of timesMs) {
    rounds.request();
    rounds.confirm(rounds.begin(-ms)!, 1, 0);
  }
  applied(rounds, 1);
  return rounds;
}

const DISTANT = Array.from({ length: 40 }, () => 60);

test("between distant members rounds overlap, and a read still gets a round of its own", () => {
  const rounds = afterRounds(DISTANT);
  const first = rounds.request();
  const context = rounds.begin(0)!;
  assert.equal(rounds.request(), first + 1);
  assert.equal(rounds.begin(6), null, "the gap is not over");
  assert.notEqual(rounds.begin(7), null);
  assert.equal(rounds.begin(30), null, "no read waits");
  assert.equal(rounds.slowRounds, 0);
  rounds.confirm(context, 2, 60);
  assert.deepEqual(applied(rounds, 2), [first]);
});

test("a slow round among fast ones is not taken for distance", () => {
  assert.equal(afterRounds([1, 1, 50]).gapMs, null);
  assert.equal(afterRounds([...DISTANT, 1]).gapMs, null);
});

test("a leader that does not answer gets a bounded number of overlapping rounds", () => {
  const rounds = afterRounds(DISTANT);
  let begun = 0;
  for (let nowMs = 0; nowMs < 500; nowMs += 1) {
    rounds.request();
    if (rounds.begin(nowMs) !== null) begun += 1;
  }
  assert.equal(begun, 16);
});
