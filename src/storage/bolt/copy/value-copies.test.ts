import assert from "node:assert/strict";
import { test } from "node:test";
import { newSpan } from "../../../base/span.ts";
import { DiskWait } from "../../../platform/disk-reads.ts";
import type { ValueCopy } from "../../backend/backend.ts";
import { ChecksummedDatabase, DB } from "../../testing/checksummed-database.ts";
import { ManualCopier } from "../../testing/manual-copier.ts";
import { JOBS_MAX, OVERDUE_MS } from "./value-copies.ts";

/** Change `n` is revision (n / 2, n % 2). Those up to 5 share a leaf; later ones do not. */
const valueOf = (n: number): Buffer => Buffer.alloc(n <= 5 ? 100 : 1950, 100 + n);

function opened() {
  const database = new ChecksummedDatabase(1);
  const { disk, clock } = database;
  let backend = database.open();
  const append = (from: number, to: number): void => {
    for (let n = from, span = newSpan(); n <= to; n += 1) {
      const change = { main: n >> 1, sub: n & 1, isTombstone: false };
      backend.appendChange(change, valueOf(n).length, span);
      span.bytes.set(valueOf(n), span.start);
    }
  };
  const commit = (): void => {
    backend.commit();
    clock.runUntil(() => backend.isIdle, 1000);
  };
  append(2, 12);
  commit();
  backend.close();
  backend = database.open();
  assert.equal(backend.newCopy!(), null, "there is no copier yet");
  backend.getChange(6, 0, newSpan());
  const start = (...changes: number[]): ValueCopy => {
    const copy = backend.newCopy!()!;
    let at = 0;
    for (const n of changes) copy.add(n >> 1, n & 1, at, (at += valueOf(n).length));
    copy.start();
    return copy;
  };
  const attempt = (copy: ValueCopy) => disk.reads.attempt(() => copy.finish());
  const assertHas = (copy: ValueCopy, ...changes: number[]): void => {
    assert.equal(attempt(copy), true);
    const wanted = Buffer.concat(changes.map(valueOf));
    assert.ok(wanted.equals(copy.bytes.subarray(0, wanted.length)));
  };
  const copier = new ManualCopier(disk);
  return { database, backend, copier, append, commit, start, attempt, assertHas };
}

test("the copier reads each leaf once, while the reader waits and reads nothing", () => {
  const { database, backend, copier, start, attempt, assertHas } = opened();
  const copy = start(9, 5, 3, 4, 7);
  const wait = attempt(copy);
  assert.ok(wait instanceof DiskWait);
  copier.runNext();
  assert.ok(wait.isOver);
  assertHas(copy, 9, 5, 3, 4, 7);
  assert.deepEqual(copier.reads, { own: 3, other: 0 });
  database.clock.runFor(OVERDUE_MS);
  assert.notEqual(backend.newCopy!(), null);
});

test("values that the file does not have yet come from memory, also in a reused buffer", () => {
  const { backend, copier, append, start, assertHas } = opened();
  start(6, 7, 8).release();
  copier.runNext();
  append(13, 13);
  backend.commit();
  append(14, 14);
  const copy = start(13, 14, 9);
  copier.runNext();
  assertHas(copy, 13, 14, 9);
  assert.equal(copier.reads.own, 3 + 1);
});

test("a damaged value is never passed on, and neither is one of another length", () => {
  const { database, backend, copier, start } = opened();
  database.disk.flip(DB, Buffer.from(database.read(DB)).indexOf(valueOf(8)) + 1299, 1);
  const damaged = start(7, 8);
  const longer = backend.newCopy!()!;
  longer.add(3, 0, 0, 1301);
  longer.start();
  for (const run of copier.jobs) run();
  assert.throws(() => damaged.finish(), /checksum/u);
  assert.throws(() => longer.finish(), /length/u);
});

test("a value whose page was reused before the copier came to it is reported as deleted", () => {
  const { database, backend, copier, append, commit, start } = opened();
  const copy = start(7, 8);
  backend.deleteChange(4, 0);
  commit();
  append(13, 40);
  commit();
  assert.ok(!Buffer.from(database.read(DB)).includes(valueOf(8)));
  copier.runNext();
  assert.equal(copy.finish(), false);
});

test("a stalled copier gets no more jobs, and its readers go on without it", () => {
  const { database, backend, copier, start, attempt, assertHas } = opened();
  const copy = start(7, 8);
  const blocking = start(9);
  assert.ok(blocking.finish(), "a reader that cannot wait reads at once");
  assertHas(blocking, 9);
  database.clock.runFor(OVERDUE_MS - 1);
  assert.ok(attempt(copy) instanceof DiskWait);
  database.clock.runFor(1);
  assertHas(copy, 7, 8);
  assert.equal(backend.newCopy!(), null);
  for (const run of copier.jobs) run();
  assert.notEqual(backend.newCopy!(), null);
});

test("buffers are limited, and reused only when the reader and the copier are both done", () => {
  const { backend, copier, start } = opened();
  const [first, second] = Array.from({ length: JOBS_MAX }, () => start(7));
  second.release();
  copier.runNext();
  assert.equal(backend.newCopy!(), null);
  copier.runNext();
  assert.ok(backend.newCopy!()?.bytes === second.bytes);
  first.release();
  assert.ok(backend.newCopy!()?.bytes === first.bytes);
  assert.equal(backend.newCopy!(), null);
});

test("the values of an overdue job that are not cached are fetched together", () => {
  const { database, start, attempt, assertHas } = opened();
  const copy = start(3, 7, 11);
  database.disk.cache.drop();
  database.clock.runFor(OVERDUE_MS);
  assert.ok(attempt(copy) instanceof DiskWait);
  database.clock.runUntilIdle();
  assertHas(copy, 3, 7, 11);
});
