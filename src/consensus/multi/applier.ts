// Feeds one group's state machine with committed entries and snapshots.

import { assert } from "../../base/assert.ts";
import { Queue } from "../../base/queue.ts";
import { decodeConfChange } from "../../raft/conf-change-codec.ts";
import { storageApplyResponse } from "../../raft/output/storage-messages.ts";
import type { RawNode } from "../../raft/raw-node.ts";
import { type Entry, EntryType, NONE } from "../../raft/types.ts";
import { type Context, Payload, TAG_BYTES } from "./context.ts";
import { FormatError, Reader } from "./encoding.ts";
import type { Base } from "./log/group-log.ts";
import { afterChange, type Membership, type Position } from "./membership.ts";
import type { GroupRequests } from "./requests.ts";
import { SnapshotReader } from "./log/snapshot-files.ts";
import type { SnapshotSink, StateMachine } from "./types.ts";

/** Entries between two looks at the clock. */
const ENTRIES_PER_CHECK = 16;

export interface ApplierOptions {
  readonly context: Context;
  readonly node: RawNode;
  readonly machine: StateMachine;
  readonly requests: GroupRequests;
  readonly base: Base;
  /** The machine's own storage has everything up to this index. */
  readonly storedIndex: number;
  readonly onMembership: (before: Membership) => void;
}

interface Restore {
  readonly base: Base;
  readonly reader: SnapshotReader;
  /** Null until the log's record of the snapshot is durable. */
  sink: SnapshotSink | null;
  isRead: boolean;
}

/** Applies entries in order. A restore holds them back until it is complete. */
export class GroupApplier {
  /** The index of the last entry that the machine reflects. */
  applied = 0;
  /** The index of the machine's last `apply` or `restore`. */
  machineIndex: number;
  membership: Membership;
  /** While true, commands are skipped. See `OwnStorage.isLost`. */
  isLost: boolean;
  /** Work that reads the machine's state. Each is called before that state is replaced. */
  readonly interrupts = new Set<() => void>();
  readonly #options: ApplierOptions;
  readonly #queue = new Queue<Entry>();
  #term: number;
  #restore: Restore | null = null;
  #isPaused = false;
  #isClosed = false;

  constructor(options: ApplierOptions) {
    const { base, storedIndex } = options;
    this.#options = options;
    this.membership = base.membership;
    this.#term = base.term;
    this.machineIndex = storedIndex;
    this.isLost = options.machine.storage?.isLost === true;
    if (base.file === 0 || base.index <= storedIndex) this.applied = base.index;
    else this.expect(base);
  }

  get hasWork(): boolean {
    if (this.#isClosed) return false;
    if (this.#restore !== null) return this.#restore.sink !== null;
    return this.#queue.size > 0 && !this.#isPaused;
  }

  /** What a snapshot of the machine would cover now; null if none can be taken. */
  position(): Position | null {
    if (this.isLost) return null;
    if (this.#restore !== null || this.applied < this.#options.storedIndex) return null;
    return { index: this.applied, term: this.#term, membership: this.membership };
  }

  /** False for a forwarded proposal that could not be applied. It would stop every replica. */
  accepts({ type, data }: Entry): boolean {
    if (type !== EntryType.normal) return false;
    const payload = data[TAG_BYTES - 1];
    if (payload === Payload.target) return isTarget(data);
    const { machine } = this.#options;
    return payload === Payload.command && machine.accepts?.(data.subarray(TAG_BYTES)) !== false;
  }

  push(entries: readonly Entry[]): void {
    for (const entry of entries) this.#queue.push(entry);
  }

  resume(): void {
    this.#isPaused = false;
  }

  /** Drops what is queued, because the snapshot `base` covers it. `load` must follow. */
  expect(base: Base): void {
    for (const interrupt of this.interrupts) interrupt();
    const dropped: Entry[] = [];
    while (this.#queue.size > 0) dropped.push(this.#queue.shift()!);
    this.#acknowledge(dropped);
    const reader = new SnapshotReader(this.#options.context.dir, base.file);
    this.#restore = { base, reader, sink: null, isRead: false };
    this.isLost = false;
    this.#isPaused = false;
    this.#options.requests.skipped(base.term);
    this.#setMembership(base.membership);
  }

  /** Begins the restore, unless a newer snapshot has replaced `base`. */
  load(base: Base): void {
    if (this.#isClosed || this.#restore?.base !== base) return;
    this.#restore.sink = this.#options.machine.restore(base.index);
  }

  /** Restores one block. Returns true if more follow. @throws DiskError, FormatError */
  restoreBlock(): boolean {
    if (this.#restore === null || this.#restore.sink === null) return false;
    const { base, reader, sink } = this.#restore;
    this.#restore.isRead ||= reader.readInto(sink);
    if (!this.#restore.isRead || sink.prepare?.() === false) return true;
    this.#restore = null;
    this.applied = base.index;
    this.machineIndex = base.index;
    this.#term = base.term;
    sink.finish();
    return false;
  }

  /** Works until `deadlineMs`. */
  run(deadlineMs: number): void {
    const { clock, dir } = this.#options.context;
    if (!this.hasWork) return;
    if (this.#restore !== null) return void dir.runOrStop(() => this.restoreBlock());
    const done: Entry[] = [];
    while (this.hasWork && this.#apply(this.#queue.peek()!)) {
      done.push(this.#queue.shift()!);
      if (done.length % ENTRIES_PER_CHECK === 0 && clock.monotonicMs() >= deadlineMs) break;
    }
    this.#acknowledge(done);
  }

  close(): void {
    this.#isClosed = true;
    for (const interrupt of this.interrupts) interrupt();
    this.#options.machine.close?.();
  }

  /** Returns false if the machine wants to wait. */
  #apply(entry: Entry): boolean {
    const { machine, requests, node, storedIndex } = this.#options;
    const { index, term, data } = entry;
    assert(index === this.applied + 1, "applier: an entry is out of order");
    assert(index < node.core.log.unstable.offset, "applier: an entry is not durable");
    if (term > this.#term) requests.termBegins(term);
    let result: unknown;
    let membership = this.membership;
    if (entry.type !== EntryType.normal) {
      membership = afterChange(membership, decodeConfChange(entry), (c) => node.applyConfChange(c));
    } else if (data[TAG_BYTES - 1] === Payload.target) {
      const { target, epoch } = targetOf(data);
      if (epoch >= membership.epoch) {
        membership = { ...membership, version: membership.version + 1, target, epoch };
      }
    } else if (data.length > 0 && index > storedIndex && !this.isLost) {
      const command = data.subarray(TAG_BYTES);
      this.#isPaused = machine.canApply?.(command, index) === false;
      if (this.#isPaused) return false;
      result = machine.apply(command, index, term);
      this.machineIndex = index;
    }
    this.applied = index;
    this.#term = term;
    this.#setMembership(membership);
    if (entry.type === EntryType.normal && data.length > 0) requests.applied(data, result);
    return true;
  }

  #setMembership(membership: Membership): void {
    const before = this.membership;
    this.membership = membership;
    if (membership !== before) this.#options.onMembership(before);
  }

  #acknowledge(entries: readonly Entry[]): void {
    const { node } = this.#options;
    if (entries.length > 0) node.step(storageApplyResponse(node.core, entries));
  }
}

/** @throws FormatError */
function targetOf(data: Uint8Array): { target: bigint[]; epoch: number } {
  const input = new Reader(data, TAG_BYTES);
  return { target: input.list(() => input.nodeId()), epoch: input.number() };
}

function isTarget(data: Uint8Array): boolean {
  try {
    const nodes = targetOf(data).target;
    return nodes.length > 0 && new Set(nodes).size === nodes.length && !nodes.includes(NONE);
  } catch (error) {
    if (error instanceof FormatError) return false;
    throw error;
  }
}
