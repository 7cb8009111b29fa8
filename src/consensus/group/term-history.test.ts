import assert from "node:assert/strict";
import { test } from "node:test";
import { type Entry, EntryType } from "../../raft/types.ts";
import type { LogStart } from "./recent-log.ts";
import { TermHistory } from "./term-history.ts";

const parse = (text: string): TermHistory => TermHistory.parse(text);
const entry = (term: number, index: number, byte = 0): Entry => ({
  type: EntryType.normal,
  term,
  index,
  data: Uint8Array.of(byte),
});

test("a malformed text is an empty history", () => {
  for (const text of [
    "1-1-3",
    "1-1-3-1x",
    " 1-1-3-1",
    "1-3-2-1",
    "2-1-3-1,2-4-5-1",
    "1-1-3-1,2-3-5-1",
  ]) {
    assert.equal(String(parse(text)), "", text);
  }
});

test("a fork and a common past each need proof", () => {
  const own = parse("1-1-3-1,2-4-9-7,3-10-10-0");
  for (const [text, isFork, isCommon] of [
    ["1-1-3-1,2-4-9-7,3-10-15-4", false, true],
    ["1-1-3-1,2-4-9-0", false, false],
    ["2-4-9-7", false, false],
    ["1-1-3-1,4-11-12-7", false, false],
    ["1-1-3-2,2-4-9-7", true, false],
    ["1-1-3-1,2-4-9-8", true, false],
    ["1-1-3-1,2-4-10-7", true, false],
  ] as const) {
    const other = parse(text);
    const found = [own.hasForkedFrom(other), other.hasForkedFrom(own), own.sharesPastWith(other)];
    assert.deepEqual(found, [isFork, isFork, isCommon], text);
  }
  for (const gap of ["", "2-4-9-7", "1-1-1-0", "1-1-3-1,2-4-9-0"])
    assert.ok(!parse(gap).sharesPastWith(parse(gap)), gap);
});

test("a history tells its initial revision, and the last entry committed by a leader", () => {
  const histories = ["", "1-1-3-5", "1-1-3-5,2-4-9-7", "2-4-9-7"].map(parse);
  assert.deepEqual(
    histories.map(({ initialRevision }) => initialRevision),
    [0, 5, 5, 0],
  );
  assert.deepEqual(
    histories.map(({ lastElectedIndex }) => lastElectedIndex),
    [0, 0, 9, 9],
  );
});

test("an entry is ruled out by another term, or by another first request of its term", () => {
  const history = parse("1-1-3-1");
  for (const index of [4, 5, 6]) history.add(entry(2, index));
  assert.equal(history.version, 2);
  for (const each of [entry(3, 4), entry(3, 6), entry(2, 5, 1)]) assert.ok(history.rulesOut(each));
  for (const each of [entry(1, 2), entry(2, 5), entry(2, 6, 1), entry(3, 7)])
    assert.ok(!history.rulesOut(each));
  assert.throws(() => history.add(entry(1, 7)), /falling term/u);
});

test("a long history keeps its first 4 and its last 28 terms", () => {
  const history = new TermHistory();
  const terms = Array.from({ length: 40 }, (_, at) => at + 1);
  for (const term of terms) history.add(entry(term, term));
  const kept = String(history)
    .split(",")
    .map((span) => Number.parseInt(span));
  assert.deepEqual(kept, terms.toSpliced(4, 8));
});

test("the committed log overrules the stored history", () => {
  const log: Partial<LogStart> = {
    applied: { term: 2, index: 8 },
    entries: [entry(2, 9), entry(2, 10)],
    hardState: { term: 2, vote: 0n, commit: 9 },
  };
  for (const [stored, resumed] of [
    ["", "2-8-9-0"],
    ["1-1-3-1,2-4-5-7", "1-1-3-1,2-4-9-7"],
    ["1-1-3-1,2-4-12-7,3-13-14-5", "1-1-3-1,2-4-9-7"],
    ["1-1-3-1,3-9-9-0", "2-8-9-0"],
  ] as const)
    assert.equal(String(TermHistory.resume(stored, log as LogStart)), resumed);
});

test("joined evidence extends the stored text, and overrules one that contradicts it", () => {
  const spans = [
    { term: 2, first: 30, last: 40, digest: 0 },
    { term: 3, first: 35, last: 35, digest: 0 },
  ];
  assert.equal(String(TermHistory.join(spans, "1-1-3-1,2-4-5-7")), "1-1-3-1,2-4-40-7");
  assert.equal(String(TermHistory.join(spans, "1-1-3-1,4-4-5-7")), "2-30-40-0");
});

test("joined evidence keeps the oldest and the newest terms", () => {
  const spans = Array.from({ length: 50 }, (_, at) => {
    return { term: at + 1, first: at + 1, last: at + 1, digest: 0 };
  });
  const history = TermHistory.parse(String(TermHistory.join(spans, "")));
  assert.match(String(history), /^1-1-1-0,.*,4-4-4-0,23-23-23-0,.*,50-50-50-0$/u);
});
