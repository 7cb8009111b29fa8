import { FULL_TIER } from "../../base/testing/tier.ts";
import { DiskReads } from "../../platform/disk-reads.ts";
import assert from "node:assert/strict";
import { test } from "node:test";
import { VIEW_PROGRESS_BYTES } from "../../state/mvcc/store/store.ts";
import type { DiskError } from "../../platform/disk.ts";
import { nodeCrypto } from "../../platform/node/crypto.ts";
import { Scheduler } from "../../platform/sched/scheduler.ts";
import { decodeSnapshotResponse, type SnapshotResponse } from "../../proto/gen/etcdserverpb.ts";
import { BusyClock } from "../../sim/world/busy-clock.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { VirtualDisk } from "../../sim/world/disk.ts";
import { checkDatabase } from "../../storage/bolt/pages/check.ts";
import { type Meta, readMeta } from "../../storage/bolt/pages/meta.ts";
import { PageFile } from "../../storage/bolt/pages/page-file.ts";
import { openBolt } from "../../storage/bolt/tree/bolt-backend.ts";
import { BoltReader } from "../../storage/bolt/tree/reader.ts";
import { contentOf, RandomWriter } from "../../storage/testing/random-writer.ts";
import { Code, type ReplySink, type CallId } from "../../rpc/rpc.ts";
import { SILENT_SINK } from "../../rpc/testing/silent-sink.ts";
import {
  type DatabaseSnapshot,
  SNAPSHOT_CHUNK_BYTES,
  SNAPSHOT_IDLE_MAX_MS,
  SNAPSHOTS_MAX,
  SnapshotStreams,
  type SnapshotStreamsOptions,
} from "./snapshot-streams.ts";

const SEED = 20261123;
const PATH = "/db";
const CALL_ID: CallId = 7;
const EMPTY = new Uint8Array(0);

/** A reader that takes `window` messages, and more when it says so. */
class Reader implements ReplySink {
  readonly fault = (): never => assert.fail("a step has thrown");
  readonly messages: SnapshotResponse[] = [];
  window = Number.POSITIVE_INFINITY;
  ended: { readonly code: Code; readonly message: string } | null = null;

  send(callId: CallId, bytes: Uint8Array, start: number, end: number): boolean {
    assert.equal(callId, CALL_ID);
    assert.equal(this.ended, null);
    this.messages.push(decodeSnapshotResponse(bytes.slice(start, end), 0, end - start));
    return this.messages.length < this.window;
  }

  finish(_callId: CallId, code: Code, message: string): void {
    assert.equal(this.ended, null, "it ends once");
    this.ended = { code, message };
  }

  reply = (): void => assert.fail();
  replyFrom = (): void => assert.fail();
  sendFrom = (): void => assert.fail();
  isUnderMemoryPressure = (): boolean => false;
  metadata = (): undefined => undefined;
  caller = SILENT_SINK.caller;
  sendFramed = SILENT_SINK.sendFramed;
  holdInput = SILENT_SINK.holdInput;
}

function newWorld(options: Partial<SnapshotStreamsOptions> = {}) {
  const clock = new VirtualClock();
  const disk = new VirtualDisk({ clock, seed: SEED, latencyMs: { min: 0, max: 2 } });
  const onFailure = (error: DiskError): never => assert.fail(String(error));
  const backend = openBolt({ disk, path: PATH, onFailure });
  const writer = new RandomWriter(SEED);
  const reader = new Reader();
  const streams = new SnapshotStreams({
    reads: new DiskReads(),
    clock,
    scheduler: new Scheduler(clock),
    writes: () => ({ appliedIndex: 0, lastIndex: 0 }),
    sink: reader,
    openSnapshot: () => {
      backend.commit();
      return backend.openSnapshot();
    },
    newSha256: nodeCrypto.newSha256,
    storageVersion: () => "3.7.0",
    ...options,
  });
  const write = (): void => {
    writer.batch(backend, 300);
    clock.runFor(20);
  };
  for (let i = 0; i < 60; i += 1) write();
  return { clock, disk, backend, reader, streams, write };
}

/** Writes the messages to a file, verifies it and returns its content. */
function received({ disk, reader }: ReturnType<typeof newWorld>): string {
  const blobs = reader.messages.slice(0, -1).map(({ blob }) => blob);
  const snapshot = Buffer.concat(blobs);
  const sum = nodeCrypto.newSha256();
  sum.update(snapshot);
  assert.deepEqual(Buffer.from(reader.messages.at(-1)!.blob), Buffer.from(sum.finish()));
  const path = "/received";
  const file = disk.openSync(path, { write: true, create: true });
  disk.writeSync(file, snapshot, 0);
  const pages = new PageFile(disk, file, path);
  assert.equal(pages.endPage * pages.pageBytes, snapshot.length);
  assert.deepEqual(checkDatabase(pages).problems, []);
  return contentOf(new BoltReader(disk, file, path));
}

test("32 KiB chunks count down to zero, and the last message is their SHA-256", () => {
  const world = newWorld();
  const before = contentOf(world.backend);
  world.streams.request(CALL_ID, EMPTY, 0, 0);
  world.clock.runFor(100);
  const { messages, ended } = world.reader;
  assert.deepEqual(ended, { code: Code.ok, message: "" });
  assert.equal(received(world), before);
  let left = messages.slice(0, -1).reduce((sum, { blob }) => sum + blob.length, 0);
  for (const [place, { blob, remainingBytes, version, header }] of messages.entries()) {
    const isPiece = place < messages.length - 1;
    if (isPiece) left -= blob.length;
    assert.equal(remainingBytes, left);
    assert.equal(version, "3.7.0");
    assert.equal(header, undefined);
    if (place < messages.length - 2) assert.equal(blob.length, SNAPSHOT_CHUNK_BYTES);
  }
  assert.equal(left, 0);
  const metas = [0, 4096].map((at) => readMeta(messages[0]!.blob, at) as Meta);
  assert.deepEqual({ ...metas[0], txid: 0 }, { ...metas[1], txid: 0 });
  assert.equal(metas[1]!.txid, metas[0]!.txid - 1);
});

/** MB that an endless snapshot sends in one second. `indexAt` gives the applied index. */
function rateBeside(indexAt: (ms: number) => number): number {
  const clock = new BusyClock();
  let sentBytes = 0;
  const read = ({ length }: Uint8Array): number => {
    clock.spentMs += 0.1;
    sentBytes += length;
    return length;
  };
  const reader = Object.assign(new Reader(), { send: () => true });
  new SnapshotStreams({
    reads: new DiskReads(),
    clock,
    scheduler: new Scheduler(clock),
    writes: () => {
      const index = indexAt(clock.monotonicMs());
      return { appliedIndex: index, lastIndex: index };
    },
    sink: reader,
    openSnapshot: () => ({ totalBytes: 2 ** 40, read, close: () => {} }),
    newSha256: nodeCrypto.newSha256,
    storageVersion: () => "",
  }).request(CALL_ID, EMPTY, 0, 0);
  clock.runUntil(() => clock.monotonicMs() >= 1000);
  return Math.round(sentBytes / 1e6);
}

test(
  "a snapshot uses under a third of the time during writes, and all of it otherwise",
  FULL_TIER,
  () => {
    const rates = [1, 2000].map((gapMs) => rateBeside((ms) => Math.floor(ms / gapMs)));
    assert.deepEqual(rates, [99, 328]);
  },
);

function defragmentABit({ backend, clock }: ReturnType<typeof newWorld>): void {
  const work = backend.newDefragmentation();
  for (let i = 0; i < 20; i += 1) {
    if (work.step(() => false) === "commit") backend.commit();
    clock.runFor(5);
  }
  work.end();
}

test("a snapshot shows the state at the call, despite slow reads and later writes", () => {
  const world = newWorld();
  const { reader, clock, streams } = world;
  const before = contentOf(world.backend);
  reader.window = 0;
  streams.request(CALL_ID, EMPTY, 0, 0);
  for (let runIteration = 1; ; runIteration += 1) {
    clock.runFor(10);
    assert.equal(reader.messages.length, runIteration, "no more than the reader takes");
    if (reader.ended !== null) break;
    world.write();
    if (runIteration % 4 === 0) defragmentABit(world);
    streams.writable(CALL_ID);
  }
  assert.equal(reader.ended?.code, Code.ok);
  assert.equal(received(world), before);
});

test("a snapshot is aborted if the client reads less than a megabyte in 30 s", () => {
  const snapshot: DatabaseSnapshot = {
    totalBytes: 10 * VIEW_PROGRESS_BYTES,
    read: (into) => into.length,
    close: () => {},
  };
  const world = newWorld({ openSnapshot: () => snapshot });
  const { reader, clock, streams } = world;
  /** Reads this many chunks at once, then pauses for almost the idle timeout. */
  const take = (pieces: number): void => {
    reader.window = reader.messages.length + pieces;
    streams.writable(CALL_ID);
    clock.runFor(SNAPSHOT_IDLE_MAX_MS - 100);
    streams.expire(clock.monotonicMs());
  };
  streams.request(CALL_ID, EMPTY, 0, 0);
  for (let round = 0; round < 2; round += 1) {
    take(VIEW_PROGRESS_BYTES / SNAPSHOT_CHUNK_BYTES);
    assert.equal(reader.ended, null, "it is slow, and goes on");
  }
  take(1);
  assert.equal(reader.ended!.code, Code.aborted);
  // Nothing is left that could send more.
  const { length } = reader.messages;
  streams.writable(CALL_ID);
  clock.runFor(100);
  assert.equal(reader.messages.length, length);
});

test("a damaged page fails the snapshot with an error that gives its location", () => {
  const world = newWorld();
  const { disk, reader } = world;
  world.clock.runFor(1000);
  world.backend.close();
  const file = disk.openSync(PATH, {});
  const pages = new PageFile(disk, file, PATH);
  const { isTreePage } = checkDatabase(pages);
  const number = new Uint8Array(2);
  const isHead = (id: number): boolean => {
    disk.readSync(file, number, id * pages.pageBytes);
    return isTreePage(id) && number[0]! + 256 * number[1]! === id;
  };
  const heads = Array.from({ length: pages.endPage }, (_, id) => id).filter(isHead);
  disk.closeSync(file);
  const onFailure = (error: DiskError): never => assert.fail(String(error));
  const backend = openBolt({ disk, path: PATH, onFailure });
  const levels: string[] = [];
  const streams = new SnapshotStreams({
    reads: new DiskReads(),
    clock: world.clock,
    scheduler: new Scheduler(world.clock),
    logger: { log: (level) => void levels.push(level) },
    writes: () => ({ appliedIndex: 0, lastIndex: 0 }),
    sink: reader,
    openSnapshot: () => backend.openSnapshot(),
    newSha256: nodeCrypto.newSha256,
    storageVersion: () => "",
  });
  // Some pages were cached when the database was opened, and those copies are intact.
  for (const id of heads.slice(0, 10)) disk.flip(PATH, id * pages.pageBytes, 0xff);
  streams.request(CALL_ID, EMPTY, 0, 0);
  world.clock.runFor(100);
  assert.equal(reader.ended!.code, Code.dataLoss);
  assert.deepEqual(levels, ["error"], "the operator is told, too");
  assert.match(
    reader.ended!.message,
    /page does not match its checksum \(\/db, page \d+ at byte \d+/,
  );
  assert.match(reader.ended!.message, /\)\. In a cluster, save the snapshot from another member/);
  assert.match(reader.ended!.message, /only member, restore/);
});

test("opening the snapshot is retried until it is possible", () => {
  let asked = 0;
  const later = newWorld({
    openSnapshot: () => {
      asked += 1;
      return asked < 3 ? null : { totalBytes: 0, read: () => 0, close: () => {} };
    },
  });
  later.streams.request(CALL_ID, EMPTY, 0, 0);
  later.clock.runFor(10);
  assert.equal(asked, 3);
  assert.equal(later.reader.ended!.code, Code.ok);
});

test("concurrent snapshots are limited, and further calls wait in order", () => {
  let open = 0;
  const snapshot = (): DatabaseSnapshot => {
    open += 1;
    return { totalBytes: 1 << 20, read: (into) => into.length, close: () => void (open -= 1) };
  };
  const ended = new Map<CallId, Code>();
  const sink = {
    send: () => false,
    finish: (callId: CallId, code: Code) => ended.set(callId, code),
  };
  const world = newWorld({ openSnapshot: snapshot, sink: sink as unknown as ReplySink });
  const { clock, streams } = world;
  const begun = (): number => open + ended.size;
  for (let callId = 0; callId < SNAPSHOTS_MAX + 3; callId += 1)
    streams.request(callId, EMPTY, 0, 0);
  clock.runFor(50);
  assert.equal(begun(), SNAPSHOTS_MAX);
  // Cancel one waiting and one running call, twice each.
  streams.cancel(SNAPSHOTS_MAX);
  clock.runFor(50);
  assert.equal(open, SNAPSHOTS_MAX);
  streams.cancel(0);
  clock.runFor(50);
  assert.equal(open, SNAPSHOTS_MAX);
  streams.cancel(SNAPSHOTS_MAX);
  streams.cancel(0);
  // A queued call does not count as idle.
  clock.runFor(SNAPSHOT_IDLE_MAX_MS / 2);
  streams.request(SNAPSHOTS_MAX + 3, EMPTY, 0, 0);
  clock.runFor(SNAPSHOT_IDLE_MAX_MS / 2 + 10);
  streams.expire(clock.monotonicMs());
  assert.equal(ended.size, SNAPSHOTS_MAX, "all that had begun");
  clock.runFor(50);
  assert.equal(open, 2);
  streams.stop();
  assert.equal(open, 0);
});

test("cancellation and shutdown release the snapshot's pages", FULL_TIER, () => {
  const world = newWorld();
  const { reader, clock, streams } = world;
  const closed: string[] = [];
  for (const how of ["cancel", "stop"] as const) {
    reader.window = 1;
    const snapshot = { totalBytes: 10 ** 6, read: () => 4096, close: () => closed.push(how) };
    const other = newWorld({ openSnapshot: () => snapshot });
    other.reader.window = 1;
    other.streams.request(CALL_ID, EMPTY, 0, 0);
    other.clock.runFor(10);
    if (how === "cancel") other.streams.cancel(CALL_ID);
    else other.streams.stop();
    assert.equal(other.reader.ended === null, how === "cancel");
  }
  assert.deepEqual(closed, ["cancel", "stop"]);
  streams.expire(clock.monotonicMs());
});
