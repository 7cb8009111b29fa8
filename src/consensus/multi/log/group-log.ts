// One group's part of the shared log, in memory.
//
//     offset          base.index                    lastIndex
//        |---- tail ----|---- also in the shared log ----|
//
// The tail is covered by the state machine's snapshot. A leader keeps it while a follower needs it.
// What does not fit into memory moves to the backlog, which ends at `offset`.

import { assert } from "../../../base/assert.ts";
import { endWithin } from "../../../raft/log/sizes.ts";
import { type Storage, TERM_UNKNOWN } from "../../../raft/log/storage.ts";
import { type ConfState, type Entry, type HardState, NO_DATA } from "../../../raft/types.ts";
import type { Snapshot } from "../../../raft/types.ts";
import type { Backlog } from "./backlog.ts";
import type { Membership, Position } from "../membership.ts";
import type { SnapshotFiles } from "./snapshot-files.ts";

/** A backlog grows to this many times the size of a snapshot. Another snapshot is then cheaper. */
const BACKLOG_SNAPSHOTS_MAX = 2;
/** A frame of the backlog fits into one message. */
const BACKLOG_FRAME_BYTES = 256 * 1024;

/** The memory of an entry besides its data: the object, a Uint8Array and its ArrayBuffer. */
export const ENTRY_OVERHEAD_BYTES = 256;

/** A group begins with this index compacted, so that an added replica always gets a snapshot. */
export const FIRST_INDEX = 1;
/** The term of that index. It has no leader. */
export const FIRST_TERM = 1;

/** Where a group's log begins. */
export interface Base extends Position {
  /** The number of the snapshot file; 0 if the state is empty or in the machine's own storage. */
  readonly file: number;
  /**
   * The least `appliedIndex` that own storage must report; 0 if there is a file. It can be below
   * `index`, because the machine does not see empty entries and changes of membership.
   */
  readonly flushedIndex: number;
}

/** What remains of a removed replica. It keeps late messages from creating the replica again. */
export interface Tombstone {
  readonly group: number;
  readonly replicaId: bigint;
  /** The newest that is known. It tells other stale replicas whom to ask. */
  readonly membership: Membership;
}

function bytesOf(entries: readonly Entry[]): number {
  let bytes = 0;
  for (const { data } of entries) bytes += data.length + ENTRY_OVERHEAD_BYTES;
  return bytes;
}

/** The core's `Storage`. It changes when a write is submitted, before that write is durable. */
export class GroupLog implements Storage {
  readonly group: number;
  readonly replicaId: bigint;
  hardState: HardState;
  /** The memory of the entries after the base, and of the tail. */
  bytes = 0;
  tailBytes = 0;
  /** The most that this replica has sent of one snapshot. */
  snapshotBytes = 0;
  /** The position of a snapshot that could be taken now. */
  current: () => Position | null = () => null;
  #base: Base;
  #entries: Entry[] = [];
  #backlog: Backlog | null = null;
  #offset: number;
  #offsetTerm: number;

  constructor(group: number, replicaId: bigint, base: Base, hardState: HardState) {
    this.group = group;
    this.replicaId = replicaId;
    this.hardState = hardState;
    this.#base = base;
    this.#offset = base.index;
    this.#offsetTerm = base.term;
  }

  get base(): Base {
    return this.#base;
  }

  /** The entries after the base. */
  get live(): readonly Entry[] {
    return this.#entries.slice(this.#base.index - this.#offset);
  }

  /** Replaces all entries from the index of the first of `entries` on. */
  append(entries: readonly Entry[]): void {
    if (entries.length === 0) return;
    const { index } = entries[0]!;
    assert(
      index > this.#base.index && index <= this.lastIndex() + 1,
      "group log: append is adjacent",
    );
    if (index <= this.lastIndex()) {
      this.bytes -= bytesOf(this.#entries.splice(index - this.#offset - 1));
    }
    for (const entry of entries) this.#entries.push(entry);
    this.bytes += bytesOf(entries);
  }

  /** Moves the base forward to an applied entry. The entries up to it join the tail. */
  advance(base: Base): void {
    assert(base.index >= this.#base.index, "group log: the base never moves back");
    const offset = this.#offset;
    const bytes = bytesOf(this.#entries.slice(this.#base.index - offset, base.index - offset));
    this.bytes -= bytes;
    this.tailBytes += bytes;
    this.#base = base;
  }

  /** Drops the tail up to `index`. The backlog is dropped only as a whole. */
  trim(index: number): void {
    if (index >= this.#offset) this.#dropBacklog();
    this.#forget(Math.min(index, this.#base.index));
  }

  /** Moves the oldest entries of the tail to the backlog. If that is full or fails, drops both. */
  spill(files: SnapshotFiles): void {
    const backlog = (this.#backlog ??= files.createBacklog(this.#offsetTerm));
    const oldest = this.entries(this.#offset + 1, this.#base.index + 1, BACKLOG_FRAME_BYTES)!;
    const frame = oldest.filter(({ term }) => term === oldest[0]!.term);
    const hasRoom = backlog.bytes < BACKLOG_SNAPSHOTS_MAX * this.snapshotBytes;
    if (hasRoom && backlog.append(frame)) this.#forget(this.#offset + frame.length);
    else this.trim(Infinity);
  }

  #dropBacklog(): void {
    this.#backlog?.delete();
    this.#backlog = null;
  }

  #forget(offset: number): void {
    if (offset <= this.#offset) return;
    this.#offsetTerm = this.term(offset);
    this.tailBytes -= bytesOf(this.#entries.splice(0, offset - this.#offset));
    this.#offset = offset;
  }

  /** Replaces the log by the leader's snapshot. */
  reset(base: Base): void {
    this.#dropBacklog();
    this.#base = base;
    this.#entries = [];
    this.#offset = base.index;
    this.#offsetTerm = base.term;
    this.bytes = 0;
    this.tailBytes = 0;
  }

  initialState(): { hardState: HardState; confState: ConfState } {
    return { hardState: this.hardState, confState: this.#base.membership.conf };
  }

  entries(low: number, high: number, maxBytes: number): readonly Entry[] | null {
    if (low <= this.#offset) return this.#fromBacklog(low, high, maxBytes);
    assert(high <= this.lastIndex() + 1, "group log: entries are within the log");
    const start = low - this.#offset - 1;
    return this.#entries.slice(
      start,
      endWithin(this.#entries, start, start + high - low, maxBytes),
    );
  }

  #fromBacklog(low: number, high: number, maxBytes: number): readonly Entry[] | null {
    if (low < this.firstIndex()) return null;
    const frame = this.#backlog!.read(low)?.slice(0, high - low);
    if (frame === undefined) this.#dropBacklog();
    return frame?.slice(0, endWithin(frame, 0, frame.length, maxBytes)) ?? null;
  }

  term(index: number): number {
    if (index < this.firstIndex() - 1 || index > this.lastIndex()) return TERM_UNKNOWN;
    if (index < this.#offset) return this.#backlog!.term(index);
    return index === this.#offset
      ? this.#offsetTerm
      : this.#entries[index - this.#offset - 1]!.term;
  }

  firstIndex(): number {
    return this.#backlog?.firstIndex ?? this.#offset + 1;
  }

  lastIndex(): number {
    return this.#offset + this.#entries.length;
  }

  snapshot(): Snapshot | null {
    const position = this.current();
    return position === null ? null : snapshotAt(position);
  }
}

/** The core's form of a snapshot. The data travels separately. */
export function snapshotAt({ index, term, membership }: Position): Snapshot {
  return { data: NO_DATA, metadata: { index, term, confState: membership.conf } };
}
