// One group's part of the shared log, in memory.
//
//     offset          base.index                    lastIndex
//        |---- tail ----|---- also in the shared log ----|
//
// The tail is covered by the state machine's snapshot. A leader keeps it while a follower needs it.

import { assert } from "../../base/assert.ts";
import { endWithin } from "../../raft/log/sizes.ts";
import { type Storage, TERM_UNKNOWN } from "../../raft/log/storage.ts";
import { type ConfState, type Entry, type HardState, NO_DATA } from "../../raft/types.ts";
import type { Snapshot } from "../../raft/types.ts";
import type { Membership, Position } from "./membership.ts";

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
  /** The position of a snapshot that could be taken now. */
  current: () => Position | null = () => null;
  #base: Base;
  #entries: Entry[] = [];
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

  /** Drops the tail up to `index`. */
  trim(index: number): void {
    const offset = Math.min(index, this.#base.index);
    if (offset <= this.#offset) return;
    this.#offsetTerm = this.term(offset);
    this.tailBytes -= bytesOf(this.#entries.splice(0, offset - this.#offset));
    this.#offset = offset;
  }

  /** Replaces the log by the leader's snapshot. */
  reset(base: Base): void {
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
    if (low <= this.#offset) return null;
    assert(high <= this.lastIndex() + 1, "group log: entries are within the log");
    const start = low - this.#offset - 1;
    return this.#entries.slice(
      start,
      endWithin(this.#entries, start, start + high - low, maxBytes),
    );
  }

  term(index: number): number {
    if (index < this.#offset || index > this.lastIndex()) return TERM_UNKNOWN;
    return index === this.#offset
      ? this.#offsetTerm
      : this.#entries[index - this.#offset - 1]!.term;
  }

  firstIndex(): number {
    return this.#offset + 1;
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
