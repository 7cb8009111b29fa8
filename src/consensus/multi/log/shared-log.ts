// The durable log of all groups. The records that gather while one batch is being synced form the
// next batch: one frame, one write and one sync, whatever the number of groups.
//
// The oldest segment is reclaimed by writing the state of the groups that still need it again,
// from memory. So an idle group never pins a segment.

import { assert } from "../../../base/assert.ts";
import { ByteWriter } from "../../../base/byte-writer.ts";
import type { Clock } from "../../../platform/clock.ts";
import type { DiskOp, FileId } from "../../../platform/disk.ts";
import type { Entry } from "../../../raft/types.ts";
import { type Directory, HEADER_BYTES, sealFrame } from "../files.ts";
import { GroupLog } from "./group-log.ts";
import {
  type GroupState,
  LogReplay,
  type Segment,
  writeAppend,
  writeState,
} from "./log-records.ts";

/** More than a `state` record takes without its entries. */
const STATE_BYTES = 1024;
/** Reclaiming adds about this much to a batch, or twice the last batch, to outpace the writers. */
const RECLAIM_BYTES = 1024 * 1024;

interface Slot {
  readonly state: GroupState;
  /** The oldest segment that the group needs. */
  readonly segment: number;
  /** The group's part of `liveBytes`. */
  bytes: number;
  /** The last batch with a record of the group. */
  batch: Batch | null;
}

interface Batch {
  /** Null once the batch is durable. */
  waiters: (() => void)[] | null;
}

/** The log files of a node. Invariant: at most one batch is being written. */
export class SharedLog {
  /** The memory of all groups' entries after their bases. */
  liveBytes = 0;
  readonly #dir: Directory;
  readonly #clock: Clock;
  readonly #segmentBytes: number;
  readonly #slots = new Map<number, Slot>();
  /** The open batch will go into the last one. */
  readonly #segments: Segment[];
  #file: FileId | null = null;
  #open: Batch | null = null;
  #out = new ByteWriter();
  #outInFlight = new ByteWriter();
  /** Segments to delete when the open batch is durable. */
  #reclaimed: Segment[] = [];
  #isBusy = false;
  #isClosed = false;

  /** Reads the log. @throws DiskError, FormatError */
  constructor(dir: Directory, clock: Clock, segmentBytes: number) {
    this.#dir = dir;
    this.#clock = clock;
    this.#segmentBytes = segmentBytes;
    const { segments, groups } = new LogReplay(dir);
    this.#segments = segments.length > 0 ? segments : [{ number: 1, bytes: 0 }];
    for (const { state, segment } of groups.values()) this.#place(state, segment, null);
  }

  get(group: number): GroupState | undefined {
    return this.#slots.get(group)?.state;
  }

  states(): GroupState[] {
    return Array.from(this.#slots.values(), ({ state }) => state);
  }

  /** Writes all of a group's state, in place of its earlier records. */
  put(state: GroupState): void {
    this.#place(state, this.#segments.at(-1)!.number, this.#batch());
    writeState(this.#out, state);
  }

  /** Appends `entries` to `log`, and writes them with its hard state. */
  append(log: GroupLog, entries: readonly Entry[]): void {
    const slot = this.#slots.get(log.group)!;
    log.append(entries);
    this.liveBytes += log.bytes - slot.bytes;
    slot.bytes = log.bytes;
    slot.batch = this.#batch();
    writeAppend(this.#out, log, entries);
  }

  /** Calls `done` when the group's records so far are durable: at once, if they are. */
  whenDurable(group: number, done: () => void): void {
    const waiters = this.#slots.get(group)?.batch?.waiters ?? null;
    if (waiters === null) done();
    else waiters.push(done);
  }

  /** Drops the open batch. Nothing in it was acknowledged. */
  close(): void {
    this.#isClosed = true;
    if (this.#file !== null) this.#dir.submit([{ op: "close", file: this.#file }]);
  }

  #place(state: GroupState, segment: number, batch: Batch | null): void {
    const bytes = state instanceof GroupLog ? state.bytes : 0;
    this.liveBytes += bytes - (this.#slots.get(state.group)?.bytes ?? 0);
    this.#slots.set(state.group, { state, segment, bytes, batch });
  }

  #batch(): Batch {
    if (this.#open !== null) return this.#open;
    this.#out.reset();
    this.#out.length = HEADER_BYTES;
    if (!this.#isBusy) this.#clock.defer(this.#flush);
    return (this.#open = { waiters: [] });
  }

  readonly #flush = (): void => {
    const batch = this.#open;
    if (batch === null || this.#isBusy || this.#isClosed) return;
    const frame = this.#out.bytes.subarray(0, this.#out.length);
    const ops = frame.length === HEADER_BYTES ? [] : this.#dir.runOrStop(() => this.#write(frame));
    if (ops === undefined) return;
    for (const { number } of this.#reclaimed.splice(0)) {
      const isNeeded = [...this.#slots.values()].some(({ segment }) => segment <= number);
      assert(!isNeeded, "shared log: a group still needs the segment to delete");
      // A sync after each, so that a power loss leaves no gap between segments.
      ops.push({ op: "unlink", path: this.#dir.pathOf(number, "log") });
      ops.push({ op: "syncDir", path: this.#dir.path });
    }
    [this.#out, this.#outInFlight] = [this.#outInFlight, this.#out];
    this.#open = null;
    this.#isBusy = true;
    this.#dir.submit(ops, () => this.#synced(batch, frame.length));
  };

  #write(frame: Uint8Array): DiskOp[] {
    const segment = this.#segments.at(-1)!;
    const { number, bytes: offset } = segment;
    const file = this.#lastFile();
    sealFrame(frame, number, offset);
    const ops: DiskOp[] = [
      { op: "write", file, bytes: frame, start: 0, end: frame.length, offset },
      { op: "sync", file },
    ];
    if (offset === 0) ops.push({ op: "syncDir", path: this.#dir.path });
    segment.bytes += frame.length;
    if (segment.bytes >= this.#segmentBytes) {
      ops.push({ op: "close", file });
      this.#file = null;
      this.#segments.push({ number: number + 1, bytes: 0 });
    }
    return ops;
  }

  #lastFile(): FileId {
    if (this.#file !== null) return this.#file;
    const path = this.#dir.pathOf(this.#segments.at(-1)!.number, "log");
    return (this.#file = this.#dir.disk.openSync(path, { write: true, create: true }));
  }

  #synced(batch: Batch, bytes: number): void {
    // Creating the next segment is a blocking call, so it follows a sign that the disk works.
    if (this.#isClosed || this.#dir.runOrStop(() => this.#lastFile()) === undefined) return;
    const waiters = batch.waiters!;
    batch.waiters = null;
    this.#reclaim(Math.max(RECLAIM_BYTES, 2 * bytes));
    for (const done of waiters) if (!this.#isClosed) done();
    this.#isBusy = false;
    // Deferred, so that the batch also takes what the waiters have caused.
    if (this.#open !== null) this.#clock.defer(this.#flush);
  }

  /** Waits until half of the log is garbage, so that rewriting at most doubles the writes. */
  #reclaim(budgetBytes: number): void {
    const neededBytes = this.liveBytes + this.#slots.size * STATE_BYTES;
    let diskBytes = 0;
    for (const { bytes } of this.#segments) diskBytes += bytes;
    let leftBytes = budgetBytes;
    while (this.#segments.length > 1 && diskBytes > 2 * neededBytes + this.#segmentBytes) {
      const oldest = this.#segments[0]!;
      for (const { state, segment, bytes } of this.#slots.values()) {
        if (segment > oldest.number) continue;
        if (leftBytes <= 0) return;
        leftBytes -= bytes + STATE_BYTES;
        this.put(state);
      }
      this.#batch();
      this.#reclaimed.push(this.#segments.shift()!);
      diskBytes -= oldest.bytes;
    }
  }
}
