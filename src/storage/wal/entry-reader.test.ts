import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../base/prng.ts";
import type { Entry } from "../../raft/types.ts";
import { entryOf, LogRig } from "../../sim/world/log-rig.ts";
import type { EntryReader } from "./types.ts";
import { KEPT_FREE_BYTES } from "./types.ts";
import { WalError } from "./wal.ts";

const SEGMENT = 8192;

/** Sequence numbers of the segments in the directory. */
function sequences({ disk, dir }: LogRig): number[] {
  const names = disk.listSync(dir).filter((name) => name.endsWith(".wal"));
  return names.map((name) => Number.parseInt(name, 16));
}

function fill(rig: LogRig, from: number, to: number, term = 1): void {
  for (let index = from; index <= to; index += 1) rig.saveNow(null, [entryOf(index, term, 500)]);
}

function readAll(reader: EntryReader, last: number, term = 1): number[] {
  const indexes: number[] = [];
  while (indexes.at(-1) !== last) {
    for (const entry of reader.read(last, () => term, 1000)) {
      assert.deepEqual(entry, entryOf(entry.index, term, 500));
      indexes.push(entry.index);
    }
  }
  return indexes;
}

test("a log is read while it is written: committed entries, each once, as they are now", () => {
  const first = Number(process.env["SEED"] ?? 1);
  for (let seed = first; seed < first + Number(process.env["ROUNDS"] ?? 8); seed += 1) {
    const prng = new Prng(seed);
    const rig = new LogRig({
      seed,
      latencyMs: { min: 0.1, max: 1 },
      wal: { segmentBytes: SEGMENT },
    });
    const log: Entry[] = [];
    const saved: { readonly ticket: number; readonly last: number }[] = [];
    let committed = 0;
    let reader: EntryReader | null = null;
    let next = 0;
    let term = 1;
    for (let step = 0; step < 250; step += 1) {
      // Another leader may have other entries behind the commit index.
      const isReplaced = prng.chance(0.1);
      if (isReplaced) term += 1;
      const from = isReplaced ? committed + prng.below(log.length - committed + 1) : log.length;
      log.length = from;
      while (saved.length > 0 && saved.at(-1)!.last > from) saved.pop();
      for (let count = prng.below(4); count > 0; count -= 1) {
        log.push(entryOf(log.length + 1, term, prng.below(900)));
      }
      const ticket = rig.wal.save({ term, vote: 1n, commit: committed }, log.slice(from));
      saved.push({ ticket, last: log.length });
      rig.wal.flush();
      rig.clock.runFor(prng.below(3));
      const durable = saved.findLast((each) => each.ticket <= rig.wal.durableTicket());
      committed = Math.max(committed, durable?.last ?? 0);
      if (committed === 0) continue;
      if (reader === null || prng.chance(0.05)) {
        reader?.close();
        next = 1 + prng.below(committed);
        reader = rig.wal.readerAt(next);
      }
      const read: readonly Entry[] = reader.read(
        committed,
        (index) => log[index - 1]!.term,
        prng.below(5000),
      );
      assert.deepEqual(read, log.slice(next - 1, next - 1 + read.length), `SEED=${seed}`);
      next += read.length;
    }
    while (next <= committed) {
      next += reader!.read(committed, (index) => log[index - 1]!.term, 1000).length;
    }
    assert.ok(sequences(rig).length > 5);
  }
});

test("segments are kept only while followers need them", () => {
  const rig = new LogRig({ wal: { segmentBytes: SEGMENT } });
  fill(rig, 1, 100);
  const before = sequences(rig).length;
  assert.equal(rig.wal.keepFrom(50), 50);
  rig.wal.release(100);
  rig.wal.purge(2);
  rig.clock.runUntilIdle();
  const reader = rig.wal.readerAt(50);
  assert.deepEqual(
    readAll(reader, 100),
    Array.from({ length: 51 }, (_, at) => 50 + at),
  );
  reader.close();
  const kept = sequences(rig);
  assert.ok(kept.length > 3 && kept.length < before, `${kept.length} of ${before}`);
  assert.equal(rig.wal.keepFrom(80), 80);
  rig.clock.runUntilIdle();
  const fewer = sequences(rig);
  assert.ok(fewer.length > 2 && fewer.length < kept.length, `${fewer.length} of ${kept.length}`);
  rig.wal.keepFrom(Number.POSITIVE_INFINITY);
  rig.clock.runUntilIdle();
  assert.equal(sequences(rig).length, 2);
  assert.throws(() => rig.wal.readerAt(50), WalError);
  assert.ok(rig.wal.keepFrom(50) > 80, "what is gone is told");
});

test("segments kept for followers are deleted when the disk fills up", () => {
  const capacityBytes = 4 * KEPT_FREE_BYTES;
  const rig = new LogRig({ capacityBytes, wal: { segmentBytes: SEGMENT } });
  fill(rig, 1, 100);
  rig.wal.keepFrom(10);
  rig.wal.release(100);
  rig.wal.purge(2);
  const reader = rig.wal.readerAt(10);
  reader.read(100, () => 1, 100);
  const ballast = rig.disk.openSync("/ballast", { write: true, create: true });
  rig.disk.allocateSync(ballast, capacityBytes - KEPT_FREE_BYTES);
  const looks: number[] = [];
  for (let look = 0; look < 20; look += 1) {
    looks.push(rig.wal.keepFrom(10));
    rig.clock.runUntilIdle();
  }
  assert.ok(looks[0]! > 10 && looks[1]! > looks[0]!, "one segment after the other");
  assert.equal(sequences(rig).length, 2, "those that a restart may need stay");
  assert.throws(() => readAll(reader, 100), WalError);
});

test("a corrupt record is detected and never returned", () => {
  const rig = new LogRig({ wal: { segmentBytes: SEGMENT } });
  fill(rig, 1, 40);
  const [name] = rig.disk.listSync(rig.dir).filter((each) => each.endsWith(".wal"));
  const reader = rig.wal.readerAt(1);
  rig.disk.flip(`${rig.dir}/${name}`, 5000, 1);
  assert.throws(() => readAll(reader, 40), /crc mismatch/);
});
