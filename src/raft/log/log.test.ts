import assert from "node:assert/strict";
import { test } from "node:test";
import { entry } from "../testing/test-node.ts";
import { EntryType, type Snapshot, UNLIMITED } from "../types.ts";
import { QUIET } from "../logger.ts";
import { MemoryStorage } from "./memory-storage.ts";
import { RaftLog } from "./raft-log.ts";
import { encodedBytes, endWithin } from "./sizes.ts";
import { StorageError, TERM_UNKNOWN } from "./storage.ts";

function snapshotOf(index: number, term: number): Snapshot {
  const confState = {
    voters: [1n],
    learners: [],
    votersOutgoing: [],
    learnersNext: [],
    autoLeave: false,
  };
  return { data: new Uint8Array(0), metadata: { confState, index, term } };
}

/**
 * A log whose first `compacted` entries are gone. The lists have the terms of the entries that
 * follow: first those in storage, then the unstable ones.
 */
function logOf(compacted: number, stored: readonly number[], unstable: readonly number[]): RaftLog {
  const storage = new MemoryStorage();
  if (compacted > 0) storage.applySnapshot(snapshotOf(compacted, 1));
  storage.append(stored.map((term, at) => entry(term, compacted + at + 1)));
  const log = new RaftLog({ storage, logger: QUIET, applyingBytesMax: UNLIMITED });
  const first = compacted + stored.length + 1;
  log.append(unstable.map((term, at) => entry(term, first + at)));
  return log;
}

function termsOf(log: RaftLog): readonly number[] {
  return log.entriesFrom(log.firstIndex(), UNLIMITED)!.map(({ term }) => term);
}

test("encoded sizes are protobuf's", () => {
  assert.equal(encodedBytes(entry(1, 1)), 4);
  assert.equal(encodedBytes(entry(1, 300, new Uint8Array(200))), 2 + 3 + 3 + 200);
  assert.equal(encodedBytes({ ...entry(1, 1), type: EntryType.confChangeV2 }), 6);
});

test("a limit lets one entry through, and no further one beyond it", () => {
  const entries = [1, 2, 3].map((index) => entry(1, index));
  assert.equal(endWithin(entries, 0, 3, 0), 1);
  assert.equal(endWithin(entries, 0, 3, 7), 1);
  assert.equal(endWithin(entries, 0, 3, 8), 2);
  assert.equal(endWithin(entries, 1, 3, 8), 3);
  assert.equal(endWithin(entries, 2, 2, 8), 2);
});

test("terms are known from the compacted index to the last", () => {
  const log = logOf(5, [2, 2], [3]);
  assert.deepEqual(log.term(4), TERM_UNKNOWN);
  assert.equal(log.term(5), 1);
  assert.equal(log.term(6), 2);
  assert.equal(log.term(7), 2);
  assert.equal(log.term(8), 3);
  assert.deepEqual(log.term(9), TERM_UNKNOWN);
  assert.equal(log.firstIndex(), 6);
  assert.equal(log.lastIndex(), 8);
  assert.equal(log.lastTerm(), 3);
});

test("a slice spans storage and what is unstable, within the limit", () => {
  const log = logOf(5, [2, 2], [3, 3]);
  assert.equal(log.slice(5, 7, UNLIMITED), null, "compacted");
  assert.equal(log.slice(6, 10, 0)!.length, 1);
  assert.equal(log.slice(6, 10, 4)!.length, 1);
  assert.equal(log.slice(6, 10, 8)!.length, 2);
  assert.equal(log.slice(6, 10, 12)!.length, 3);
  assert.equal(log.slice(6, 10, UNLIMITED)!.length, 4);
  assert.throws(() => log.slice(6, 11, UNLIMITED), /out of bounds/);
});

test("an append replaces, truncates or extends the unstable entries", () => {
  for (const [from, terms] of [
    [4, [1, 1, 1, 9]],
    [3, [1, 1, 9]],
    [2, [1, 9]],
    [5, [1, 1, 1, 2, 9]],
    [6, [1, 1, 1, 2, 2, 9]],
  ] as const) {
    const log = logOf(0, [1, 1, 1], [2, 2]);
    log.append([entry(9, from)]);
    assert.deepEqual(termsOf(log), terms, `from ${from}`);
  }
  assert.throws(() => logOf(0, [1], []).append([entry(1, 3)]), /gap/);
});

test("entries cut off while they were written are handed out again", () => {
  const log = logOf(0, [1], [2, 2, 2]);
  log.unstable.acceptInProgress();
  assert.equal(log.unstable.hasNextEntries, false);
  log.append([entry(3, 3)]);
  assert.deepEqual(log.unstable.nextEntries(), [entry(3, 3)]);
  log.unstable.stableTo(4, 2);
  assert.equal(log.unstable.length, 2, "an acknowledgement of entries that are gone is ignored");
  log.unstable.stableTo(3, 3);
  assert.equal(log.unstable.length, 0);
});

test("the commit index never goes back, and not beyond the log", () => {
  const log = logOf(0, [1, 1, 1], []);
  log.commitTo(2);
  log.commitTo(1);
  assert.equal(log.committed, 2);
  assert.throws(() => log.commitTo(4), /Was the raft log corrupted, truncated, or lost/);
  assert.throws(() => log.append([entry(2, 2)]), /out of range/);
});

test("a snapshot replaces the log, and nothing is applied before it is stable", () => {
  const log = logOf(0, [1, 1], [1]);
  log.commitTo(3);
  log.restore(snapshotOf(9, 4));
  assert.equal(log.firstIndex(), 10);
  assert.equal(log.lastIndex(), 9);
  assert.equal(log.lastTerm(), 4);
  assert.equal(log.hasNextCommitted(true), false);
  log.unstable.acceptInProgress();
  assert.equal(log.unstable.nextSnapshot(), null);
  log.unstable.stableSnapshotTo(8);
  assert.notEqual(log.unstable.snapshot, null);
  log.unstable.stableSnapshotTo(9);
  assert.equal(log.unstable.snapshot, null);
});

test("the largest index with a term up to another one; unknown terms count", () => {
  const log = logOf(2, [3, 3, 5, 5], [6]);
  assert.equal(log.lastIndexWithTermUpTo(7, 6), 7);
  assert.equal(log.lastIndexWithTermUpTo(7, 5), 6);
  assert.equal(log.lastIndexWithTermUpTo(7, 4), 4);
  assert.equal(log.lastIndexWithTermUpTo(7, 3), 4);
  assert.equal(log.lastIndexWithTermUpTo(7, 2), 2);
  assert.equal(log.lastIndexWithTermUpTo(1, 1), 1);
  assert.equal(logOf(0, [3], []).lastIndexWithTermUpTo(1, 2), 0);
});

test("storage in memory: compaction, snapshots, and appends over what is there", () => {
  const storage = new MemoryStorage();
  assert.equal(storage.firstIndex(), 1);
  assert.equal(storage.lastIndex(), 0);
  storage.append([1, 2, 3, 4].map((index) => entry(1, index)));
  assert.equal(storage.compact(2), null);
  assert.equal(storage.compact(2), StorageError.compacted);
  assert.throws(() => storage.compact(9), /out of bound/);
  assert.equal(storage.firstIndex(), 3);
  assert.equal(storage.term(2), 1);
  assert.equal(storage.term(1), TERM_UNKNOWN);
  assert.equal(storage.entries(2, 4, UNLIMITED), null);
  storage.append([entry(2, 2), entry(2, 3)]);
  assert.deepEqual(storage.entries(3, 4, UNLIMITED), [entry(2, 3)]);
  assert.throws(() => storage.append([entry(2, 6)]), /missing log entry/);
  assert.equal(storage.createSnapshot(3, null, new Uint8Array(1))!.metadata.term, 2);
  assert.equal(storage.createSnapshot(3, null, new Uint8Array(1)), null);
  assert.equal(storage.applySnapshot(snapshotOf(3, 2)), StorageError.snapshotOutOfDate);
  assert.equal(storage.applySnapshot(snapshotOf(8, 3)), null);
  assert.equal(storage.firstIndex(), 9);
  assert.equal(storage.lastIndex(), 8);
});

test("storage in memory: a snapshot with index 0 gives a new group its members", () => {
  const storage = new MemoryStorage();
  assert.equal(storage.applySnapshot(snapshotOf(0, 0)), null);
  assert.deepEqual(storage.initialState().confState.voters, [1n]);
  assert.equal(storage.firstIndex(), 1);
  assert.equal(storage.lastIndex(), 0);
  assert.equal(storage.applySnapshot(snapshotOf(4, 1)), null);
  assert.equal(storage.applySnapshot(snapshotOf(0, 0)), StorageError.snapshotOutOfDate);
});

test("an index that is no number is neither committed nor applied", () => {
  const log = logOf(0, [1, 1], []);
  assert.throws(() => log.commitTo(Number.NaN), /out of range/);
  assert.throws(() => log.appliedTo(Number.NaN, 0), /out of range/);
});

test("storage that holds back entries to apply is refused, not asked for ever", () => {
  const storage = new MemoryStorage();
  storage.append([entry(1, 1)]);
  storage.entries = () => [];
  const log = new RaftLog({ storage, logger: QUIET, applyingBytesMax: UNLIMITED });
  log.commitTo(1);
  assert.throws(() => log.nextCommitted(true), /at once/);
});
