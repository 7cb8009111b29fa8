import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../base/prng.ts";
import { TERM_UNKNOWN } from "../../../raft/log/storage.ts";
import type { Entry } from "../../../raft/types.ts";
import { ENTRY_OVERHEAD_BYTES, type GroupLog } from "./group-log.ts";
import { SnapshotFiles } from "./snapshot-files.ts";
import { baseAt, entriesFrom, membership, newDirectory, newLog } from "../testing/logs.ts";

const ENTRY_BYTES = 10 + ENTRY_OVERHEAD_BYTES;

/** A log whose tail has entries of these terms, from index 2 on. */
function rig(terms: number[] = [], bytes?: number) {
  const { clock, disk, dir } = newDirectory();
  const log = newLog();
  const files = new SnapshotFiles(dir, new Set());
  log.snapshotBytes = Infinity;
  log.append(entriesFrom(2, terms, bytes));
  log.advance(baseAt(log.lastIndex(), terms.at(-1)));
  const backlogFiles = (): number => {
    clock.runUntilIdle();
    return dir.list("snap").length;
  };
  return { disk, dir, log, backlogFiles, spill: () => log.spill(files) };
}

/** Reads as a leader does: it asks again for what an answer has left out. */
function readAll(log: GroupLog, low: number, high: number): Entry[] {
  if (low >= high) return [];
  const part = log.entries(low, high, Infinity)!;
  return [...part, ...readAll(log, part.at(-1)!.index + 1, high)];
}

test("any appends, overwrites, snapshots, trims and spills agree with an array", () => {
  const prng = new Prng(1);
  const { log, spill, backlogFiles } = rig();
  /** By index. The entries from `first` on are readable, and those after `offset` in memory. */
  let all = entriesFrom(0, [1, 1]);
  let first = 2;
  let offset = 1;
  let base = 1;
  let term = 1;
  for (let step = 0; step < 600; step += 1) {
    const index = base + prng.below(all.length - base);
    const kind = prng.pick(["append", "append", "advance", "advance", "spill", "spill", "trim"]);
    if (step % 50 === 49) {
      all = entriesFrom(0, Array<number>(index + 3).fill(++term));
      first = index + 3;
      offset = index + 2;
      base = index + 2;
      log.reset(baseAt(base, term));
    } else if (kind === "append") {
      const added = entriesFrom(index + 1, [++term, term, term, ++term].slice(prng.below(4)));
      all = [...all.slice(0, index + 1), ...added];
      log.append(added);
    } else if (kind === "advance") log.advance(baseAt((base = index), all[index]!.term));
    else if (kind === "trim") {
      const upTo = offset - 2 + prng.below(6);
      log.trim(upTo);
      if (upTo >= offset) first = (offset = Math.min(upTo, base)) + 1;
    } else if (offset < base) {
      spill();
      const oldestTerm = all[offset + 1]!.term;
      offset = Math.min(
        base,
        all.findLastIndex((entry) => entry.term === oldestTerm),
      );
    }
    const last = all.length - 1;
    assert.equal(log.firstIndex(), first);
    assert.equal(log.lastIndex(), last);
    assert.equal(log.bytes, (last - base) * ENTRY_BYTES);
    assert.equal(log.tailBytes, (base - offset) * ENTRY_BYTES);
    assert.equal(backlogFiles(), Number(first <= offset));
    assert.deepEqual(log.live, all.slice(base + 1));
    assert.equal(log.entries(first - 1, first, Infinity), null);
    for (let at = first - 2; at <= last + 1; at += 1)
      assert.equal(log.term(at), at < first - 1 || at > last ? TERM_UNKNOWN : all[at]!.term);
    const low = first + prng.below(last + 2 - first);
    const high = low + prng.below(last + 2 - low);
    assert.deepEqual(readAll(log, low, high), all.slice(low, high));
  }
});

test("a gap, a change below the base and a read beyond the end are bugs", () => {
  const { log } = rig([1, 1]);
  for (const index of [3, 5]) assert.throws(() => log.append(entriesFrom(index, [2])), /adjacent/);
  assert.throws(() => log.advance(baseAt(2)), /never moves back/);
  assert.throws(() => log.entries(2, 5, Infinity), /within the log/);
});

test("a read has at least one entry and respects its limit, in memory and in the backlog", () => {
  const { log, spill } = rig([2, 2, 2], 1000);
  const counts = () => [0, 2500, 3500].map((limit) => log.entries(2, 5, limit)!.length);
  assert.deepEqual(counts(), [1, 2, 3]);
  spill();
  assert.deepEqual(counts(), [1, 2, 3]);
});

test("a spill moves at most 256 KiB", () => {
  const { log, spill } = rig([2, 2, 2], 127 * 1024);
  spill();
  assert.equal(log.tailBytes, 127 * 1024 + ENTRY_OVERHEAD_BYTES);
});

test("a backlog of twice the snapshot's size is dropped with the tail", () => {
  const { log, spill, backlogFiles } = rig([2, 3, 4, 5]);
  // The size of a frame with one entry.
  log.snapshotBytes = 26;
  const firstIndexes = [1, 2, 3].map(() => {
    spill();
    return log.firstIndex();
  });
  assert.deepEqual(firstIndexes, [2, 2, 6]);
  assert.equal(log.tailBytes, 0);
  assert.equal(backlogFiles(), 0);
});

test("a backlog that cannot be written costs the tail, but no entry after the base", () => {
  for (const op of ["open", "write"] as const) {
    const { disk, log, spill, backlogFiles } = rig([2, 3]);
    log.append(entriesFrom(4, [3]));
    disk.faults.add({ op, code: "ENOSPC" });
    spill();
    assert.equal(log.firstIndex(), 4);
    assert.deepEqual(log.live, entriesFrom(4, [3]));
    assert.equal(backlogFiles(), 0);
  }
});

test("a backlog that is unreadable or damaged counts as compacted", () => {
  for (const isDamaged of [true, false]) {
    const { disk, dir, log, spill, backlogFiles } = rig([2, 3]);
    spill();
    if (isDamaged) disk.flip(dir.pathOf(1, "snap"), 20, 1);
    else disk.faults.add({ op: "read", code: "EIO" });
    assert.equal(log.entries(2, 4, Infinity), null);
    assert.equal(log.firstIndex(), 3);
    assert.equal(backlogFiles(), 0);
  }
});

test("the core starts from the base, and gets a snapshot of the current position, if any", () => {
  const log = newLog();
  const confState = membership.conf;
  assert.deepEqual(log.initialState(), { hardState: log.hardState, confState });
  assert.equal(log.snapshot(), null);
  log.current = () => baseAt(9, 4);
  assert.deepEqual(log.snapshot()?.metadata, { index: 9, term: 4, confState });
});
