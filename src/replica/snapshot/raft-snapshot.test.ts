import assert from "node:assert/strict";
import { test } from "node:test";
import { inOneGo } from "../../base/sliced.ts";
import { lengthFramed } from "../../consensus/transport/frames.ts";
import { encodeMessage } from "../../consensus/transport/message-codec.ts";
import type { Disk } from "../../platform/disk.ts";
import { Message, MessageType } from "../../raft/message.ts";
import { NO_CONF_STATE, NO_DATA } from "../../raft/types.ts";
import { LogRig } from "../../sim/world/log-rig.ts";
import { snapDatabaseName } from "../../storage/snap/names.ts";
import { validSnapshots } from "../../storage/wal/wal.ts";
import { adoptReceivedSnapshot, removeReceivedSnapshots } from "./adopt-snapshot.ts";
import {
  type ReceivedSnapshot,
  SnapshotReceiver,
} from "../../consensus/transport/snapshot-receiver.ts";
import { SnapshotTransfer, type SnapshotTransferOptions } from "./snapshot-transfer.ts";

const DIR = "/data/member/snap";
const PIECE = new Uint8Array(600_000).fill(1);

const IDLE = { queuedBytes: () => 0, onClose: () => {}, pause: () => {}, resume: () => {} };

/** A fake connection to the sender. */
interface Sender {
  readonly pause?: () => void;
  readonly resume?: () => void;
  readonly bodyBytes?: number;
}

/** A machine with a slow disk that receives Raft snapshots. */
class Rig extends LogRig {
  readonly results: (ReceivedSnapshot | string)[] = [];
  #serial = 0;

  constructor() {
    super({ latencyMs: { min: 1, max: 1 } });
    this.disk.mkdirSync(DIR);
  }

  /** Begins to receive a snapshot at `index`, and gives the disk the time to create its file. */
  begin(index: number, { bodyBytes = 0, ...flow }: Sender = {}): SnapshotReceiver {
    this.#serial += 1;
    const receiver = new SnapshotReceiver({
      disk: this.disk,
      dir: DIR,
      serial: this.#serial,
      bodyBytes,
      connection: { ...IDLE, ...flow },
      onDone: (result) => this.results.push(result),
    });
    const message = new Message(MessageType.snap, 1n);
    const metadata = { index, term: 2, confState: { ...NO_CONF_STATE, voters: [1n] } };
    message.snapshot = { data: NO_DATA, metadata };
    const head = lengthFramed(encodeMessage(message));
    receiver.onBody(head, 0, head.length);
    this.clock.runFor(1);
    return receiver;
  }

  /** The database path of the snapshot that arrived as number `at`. */
  received(at = 0): string {
    const result = this.results[at];
    assert.ok(typeof result === "object");
    return result.path;
  }

  names(): string[] {
    return this.disk.listSync(DIR);
  }

  paths(): string[] {
    return this.names().map((name) => `${DIR}/${name}`);
  }
}

function writeDurably(disk: Disk, name: string, text: string): void {
  const file = disk.openSync(`${DIR}/${name}`, { write: true, create: true });
  disk.writeSync(file, Buffer.from(text), 0);
  disk.syncSync(file);
  disk.closeSync(file);
  disk.syncDirSync(DIR);
}

function textOf(disk: Disk, name: string): string {
  const file = disk.openSync(`${DIR}/${name}`, {});
  const bytes = Buffer.alloc(disk.sizeSync(file));
  disk.readSync(file, bytes, 0);
  disk.closeSync(file);
  return bytes.toString();
}

test("a snapshot that breaks off while it is written leaves nothing behind", () => {
  const rig = new Rig();
  const receiver = rig.begin(7);
  receiver.onBody(PIECE, 0, PIECE.length);
  // The disk refuses writes to a file that is closed.
  receiver.abort();
  rig.clock.runFor(100);
  assert.deepEqual(rig.results, ["the connection was closed"]);
  assert.deepEqual(rig.names(), []);
});

test("two leaders may send a snapshot of the same entry at once: none gets into the other", () => {
  const rig = new Rig();
  const first = rig.begin(7);
  const second = rig.begin(7);
  first.onBody(PIECE, 0, PIECE.length);
  second.onBody(PIECE, 0, 1000);
  rig.clock.runFor(100);
  first.abort();
  second.onEnd();
  rig.clock.runFor(100);
  assert.deepEqual(rig.paths(), [rig.received(1)]);
  const file = rig.disk.openSync(rig.received(1), {});
  assert.equal(rig.disk.sizeSync(file), 1000);
});

test("refusing one of two snapshots of the same index keeps the other", () => {
  const rig = new Rig();
  for (const receiver of [rig.begin(7), rig.begin(7)]) {
    receiver.onBody(PIECE, 0, PIECE.length);
    receiver.onEnd();
  }
  rig.clock.runFor(100);
  rig.disk.unlinkSync(rig.received(0));
  assert.ok(rig.disk.existsSync(rig.received(1)));
});

test("an outdated snapshot is removed, and it is no reason to stop if that fails", () => {
  for (const isFailing of [false, true]) {
    const rig = new Rig();
    rig.begin(7).onEnd();
    rig.clock.runFor(100);
    if (isFailing) rig.disk.faults.add({ op: "unlink", code: "EIO" });
    const options = {
      platform: { disk: rig.disk },
      storage: { snapDir: DIR },
      group: () => ({ wantsSnapshot: () => false }),
    };
    const transfer = new SnapshotTransfer(options as unknown as SnapshotTransferOptions);
    transfer.install(rig.results[0] as ReceivedSnapshot);
    rig.clock.runFor(100);
    assert.deepEqual(rig.paths(), isFailing ? [rig.received()] : []);
  }
});

test("a snapshot of any size takes a few buffers, and comes to the disk as it was sent", () => {
  const rig = new Rig();
  const { disk, clock } = rig;
  let buffers = 0;
  const sharedBuffer = disk.sharedBuffer.bind(disk);
  disk.sharedBuffer = (bytes) => {
    buffers += 1;
    return sharedBuffer(bytes);
  };
  let isPaused = false;
  const receiver = rig.begin(7, {
    pause: () => (isPaused = true),
    resume: () => (isPaused = false),
  });
  const sent = new Uint8Array(20 * 1024 * 1024 + 5);
  for (let at = 0; at < sent.length; at += 1) sent[at] = at ^ (at >>> 9);
  // As from a socket, the chunks are not aligned with the receiver's buffers.
  for (let at = 0; at < sent.length;) {
    const end = Math.min(at + 65_521, sent.length);
    receiver.onBody(sent, at, end);
    at = end;
    if (isPaused) clock.runUntil(() => !isPaused);
  }
  receiver.onEnd();
  clock.runFor(100);
  // It is the only file.
  assert.deepEqual(rig.paths(), [rig.received()]);
  const file = disk.openSync(rig.received(), {});
  const kept = new Uint8Array(sent.length + 1);
  assert.equal(disk.readSync(file, kept, 0), sent.length);
  assert.equal(Buffer.compare(kept.subarray(0, sent.length), sent), 0);
  assert.ok(buffers < 20, `${buffers} buffers`);
});

test("the connection is resumed after the last byte, so that its close is noticed", () => {
  const rig = new Rig();
  let isPaused = false;
  const receiver = rig.begin(7, {
    pause: () => (isPaused = true),
    resume: () => (isPaused = false),
  });
  for (let pieces = 0; pieces < 16; pieces += 1) receiver.onBody(PIECE, 0, PIECE.length);
  receiver.onEnd();
  assert.ok(isPaused);
  rig.clock.runFor(100);
  assert.ok(!isPaused);
  assert.equal(typeof rig.results[0], "object");
});

test("a snapshot with a hole, where a write or sync failed, is refused", () => {
  for (const [op, after] of [
    ["write", 0],
    ["write", 1],
    ["write", 2],
    ["sync", 0],
  ] as const) {
    const rig = new Rig();
    rig.disk.faults.add({ op, code: "ENOSPC", after });
    const receiver = rig.begin(7);
    for (let pieces = 0; pieces < 3; pieces += 1) receiver.onBody(PIECE, 0, PIECE.length);
    receiver.onEnd();
    rig.clock.runFor(100);
    assert.match(JSON.stringify(rig.results), /^\["[^"]*ENOSPC"\]$/u);
    assert.deepEqual(rig.names(), []);
  }
});

test("a full disk fails the snapshot and not the member", () => {
  const rig = new Rig();
  rig.disk.faults.add({ op: "open", code: "ENOSPC" });
  rig.begin(7).onEnd();
  assert.equal(rig.results.length, 1);
  assert.match(JSON.stringify(rig.results[0]), /ENOSPC/u);
});

test("a snapshot leaves free space on the disk, whether its length is known or not", () => {
  for (const bodyBytes of [0, 2 * PIECE.length]) {
    const rig = new Rig();
    rig.disk.freeBytesSync = () => 1_300_000;
    const receiver = rig.begin(7, { bodyBytes });
    for (let pieces = 0; pieces < 2; pieces += 1) {
      assert.deepEqual(rig.names().length, bodyBytes === 0 ? 1 : 0);
      receiver.onBody(PIECE, 0, PIECE.length);
    }
    receiver.onEnd();
    rig.clock.runFor(100);
    assert.deepEqual(rig.results, ["not enough disk space for the Raft snapshot"]);
    assert.deepEqual(rig.names(), []);
  }
});

test("running out of space within a chunk does not hang the receiver", () => {
  const rig = new Rig();
  rig.disk.freeBytesSync = () => PIECE.length;
  const receiver = rig.begin(7);
  for (let pieces = 0; pieces < 3; pieces += 1) receiver.onBody(PIECE, 0, PIECE.length);
  rig.clock.runFor(100);
  assert.deepEqual(rig.results, ["not enough disk space for the Raft snapshot"]);
  assert.deepEqual(rig.names(), []);
});

test("the snapshot that the log names is adopted, though a newer one came as well", () => {
  const rig = new Rig();
  rig.wal.saveSnapshot({ index: 7, term: 2, confState: { ...NO_CONF_STATE, voters: [1n] } });
  rig.saveNow({ term: 2, vote: 0n, commit: 7 }, []);
  rig.close();
  writeDurably(rig.disk, "db", "old");
  writeDurably(rig.disk, snapDatabaseName(7), "adopted");
  writeDurably(rig.disk, snapDatabaseName(9), "too late");
  inOneGo(adoptReceivedSnapshot({ disk: rig.disk, dataDir: "/data", walDir: rig.dir }));
  removeReceivedSnapshots(rig.disk, "/data");
  assert.deepEqual(rig.names(), ["db"]);
  assert.equal(textOf(rig.disk, "db"), "adopted");
});

test("a snapshot is adopted whose record is some segments before the end of the log", () => {
  const rig = new LogRig({ wal: { segmentBytes: 1 } });
  rig.disk.mkdirSync(DIR);
  const confState = { ...NO_CONF_STATE, voters: [1n] };
  // Each record ends a segment. The second snapshot is not committed.
  rig.wal.saveSnapshot({ index: 7, term: 2, confState });
  rig.saveNow({ term: 2, vote: 0n, commit: 7 }, []);
  rig.wal.saveSnapshot({ index: 9, term: 2, confState });
  rig.close();
  writeDurably(rig.disk, "db", "old");
  writeDurably(rig.disk, snapDatabaseName(7), "adopted");
  writeDurably(rig.disk, snapDatabaseName(9), "not committed");
  inOneGo(adoptReceivedSnapshot({ disk: rig.disk, dataDir: "/data", walDir: rig.dir }));
  assert.equal(textOf(rig.disk, "db"), "adopted");
});

test("a snapshot is adopted only with a log that keeps saying so when the power goes", () => {
  for (let seed = 1; seed <= 20; seed += 1) {
    const rig = new LogRig({ seed, latencyMs: { min: 1, max: 1 }, writeBackChance: 0 });
    rig.disk.mkdirSync(DIR);
    rig.disk.syncDirSync("/data/member");
    writeDurably(rig.disk, "db", "old");
    writeDurably(rig.disk, snapDatabaseName(7), "new");
    rig.wal.saveSnapshot({ index: 7, term: 2, confState: { ...NO_CONF_STATE, voters: [1n] } });
    rig.wal.save({ term: 2, vote: 0n, commit: 7 }, []);
    rig.wal.flush();
    // Written, and not synced yet.
    rig.clock.runFor(1.5);
    rig.crash("kill");
    const directories = { dataDir: "/data", walDir: rig.dir };
    inOneGo(adoptReceivedSnapshot({ disk: rig.disk, ...directories }));
    const isAdopted = textOf(rig.disk, "db") === "new";
    rig.crash("power");
    const isNamed = validSnapshots({ disk: rig.disk, dir: rig.dir }).at(-1)?.index === 7;
    assert.equal(isAdopted, true, `seed ${seed}`);
    assert.equal(isNamed, true, `seed ${seed}`);
  }
});

test("a second process on the directory takes no snapshot away from the first", () => {
  const rig = new LogRig();
  rig.disk.mkdirSync(DIR);
  writeDurably(rig.disk, "db", "old");
  writeDurably(rig.disk, snapDatabaseName(7), "on its way");
  const owned = rig.disk.openSync(`${DIR}/db`, { write: true });
  assert.ok(rig.disk.tryLockSync(owned, "flock"));
  inOneGo(adoptReceivedSnapshot({ disk: rig.disk, dataDir: "/data", walDir: rig.dir }));
  assert.ok(rig.disk.existsSync(`${DIR}/${snapDatabaseName(7)}`));
});

test("a receiver creates its file only once the disk has answered, and not after an abort", () => {
  for (const isAborted of [false, true]) {
    const rig = new Rig();
    const endHang = rig.disk.faults.hang();
    let isPaused = false;
    const flow = { pause: () => void (isPaused = true), resume: () => void (isPaused = false) };
    const receiver = rig.begin(7, flow);
    const body = new Uint8Array(8 * 1024 * 1024);
    receiver.onBody(body, 0, body.length);
    if (isAborted) receiver.abort();
    else receiver.onEnd();
    rig.clock.runFor(100);
    assert.deepEqual(rig.disk.faults.blockedCalls, []);
    assert.equal(isPaused, true);
    endHang();
    rig.clock.runUntilIdle();
    assert.deepEqual(rig.paths(), isAborted ? [] : [rig.received()]);
    assert.equal(isPaused, false);
  }
});
