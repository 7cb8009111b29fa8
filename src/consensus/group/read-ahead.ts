import { endWithin } from "../../raft/log/sizes.ts";
import { type Entry, NO_ENTRIES } from "../../raft/types.ts";
import type { LogReader, LogStorage } from "../state-machine.ts";
import type { Writes } from "../../platform/sched/transfer-throttle.ts";
import type { Resources } from "../../platform/sched/resources.ts";
import type { Scheduler, StepOutcome, Task } from "../../platform/sched/scheduler.ts";
import type { RecentLog } from "./recent-log.ts";

/**
 * Entries in memory for one follower, unacknowledged or not sent yet, as a part of its send queue.
 * More could overflow the queue. With 8 MiB and a round trip of 10 ms this allows 800 MB/s.
 */
const AHEAD_FRACTION = 1 / 2;
/** Bytes of the log that are read in one step: half a millisecond if entries are small. */
const STEP_BYTES = 64 * 1024;
/** Memory of an entry besides its data. */
const ENTRY_BYTES = 128;

/** The entries that were read in one step. */
interface Piece {
  readonly entries: readonly Entry[];
  readonly bytes: number;
}

/** The entries for one member: `pieces` from `first` to before `next`, without gaps. */
interface Window {
  readonly pieces: Piece[];
  first: number;
  next: number;
  bytes: number;
  /** More is read while it has fewer bytes than this. */
  bytesMax: number;
  reader: LogReader | null;
}

export interface ReadAheadOptions extends Resources {
  readonly writes: () => Writes;
  readonly log: Pick<LogStorage, "readerAt" | "isUnreadable">;
  readonly recent: RecentLog;
  /** Entries for member `id` were read. */
  readonly onRead: (id: bigint) => void;
  /** An entry that a follower needs cannot be read. */
  readonly onFailure: (error: Error) => void;
}

/**
 * Prefetches old entries, from the WAL or from memory, for followers that are behind. The Raft core
 * immediately sends all entries that it can get, so this class limits the rate by reading them as a
 * throttled task.
 */
export class EntryReadAhead implements Task {
  readonly #options: ReadAheadOptions;
  readonly #scheduler: Scheduler;
  /** By member id, the one that has waited longest first. */
  readonly #windows = new Map<bigint, Window>();

  constructor(options: ReadAheadOptions) {
    this.#options = options;
    this.#scheduler = options.scheduler.throttled(options.writes);
  }

  /** Ids of the members that entries are read for. */
  get ids(): Iterable<bigint> {
    return this.#windows.keys();
  }

  /** True while entries are read for any follower. */
  get isBusy(): boolean {
    return this.#windows.size > 0;
  }

  /** As `Storage.entries`, with the entries that are read already. */
  entries(low: number, high: number, maxBytes: number): readonly Entry[] {
    for (const { pieces, first, next } of this.#windows.values()) {
      if (low < first || low >= next) continue;
      for (const { entries } of pieces) {
        const at = low - entries[0]!.index;
        if (at >= entries.length) continue;
        const end = Math.min(entries.length, high - entries[0]!.index);
        return entries.slice(at, endWithin(entries, at, end, maxBytes));
      }
    }
    return NO_ENTRIES;
  }

  /**
   * Records that follower `id` needs entry `index` next. If it `isProbed`, only one piece is read:
   * otherwise all pieces would be sent in a burst when it answers.
   */
  want(id: bigint, index: number, isProbed: boolean): void {
    let window = this.#windows.get(id);
    if (window === undefined || index < window.first || index > window.next) {
      this.drop(id);
      window = { pieces: [], first: index, next: index, bytes: 0, bytesMax: 0, reader: null };
      this.#windows.set(id, window);
    }
    window.bytesMax = isProbed ? 1 : this.#options.memory.peerQueueBytesMax * AHEAD_FRACTION;
    const { pieces } = window;
    while (pieces.length > 0 && pieces[0]!.entries.at(-1)!.index < index) {
      const { entries, bytes } = pieces.shift()!;
      window.first += entries.length;
      window.bytes -= bytes;
    }
    if (this.#hasCapacity(window)) this.#scheduler.add(this);
  }

  /** Nothing is read for member `id` any more. */
  drop(id: bigint): void {
    this.#windows.get(id)?.reader?.close();
    this.#windows.delete(id);
  }

  #hasCapacity({ bytes, bytesMax, next }: Window): boolean {
    return bytes < bytesMax && next <= this.#options.recent.olderIndex;
  }

  readonly #resume = (): void => this.#scheduler.add(this);

  step(): StepOutcome {
    for (const [id, window] of this.#windows) {
      if (!this.#hasCapacity(window) || window.reader?.wait?.isOver === false) continue;
      // Next time the other members come first.
      this.#windows.delete(id);
      this.#windows.set(id, window);
      this.#read(id, window);
      return "again";
    }
    return "asleep";
  }

  #read(id: bigint, window: Window): void {
    const { log, onRead, onFailure } = this.#options;
    let entries: readonly Entry[];
    try {
      entries = this.#nextEntries(window);
    } catch (error) {
      if (!log.isUnreadable(error)) throw error;
      this.drop(id);
      onFailure(error);
      return;
    }
    window.reader?.wait?.listen(this.#resume);
    if (entries.length === 0) return;
    let bytes = 0;
    for (const { data } of entries) bytes += data.length + ENTRY_BYTES;
    window.pieces.push({ entries, bytes });
    window.bytes += bytes;
    window.next += entries.length;
    onRead(id);
  }

  /** Empty while the reader still seeks the first entry. @throws Error if the log is unreadable. */
  #nextEntries(window: Window): readonly Entry[] {
    const { log, recent } = this.#options;
    if (window.next <= recent.forgottenIndex) {
      window.reader ??= log.readerAt(window.next);
      return window.reader.read(recent.forgottenIndex, (index) => recent.term(index), STEP_BYTES);
    }
    window.reader?.close();
    window.reader = null;
    return recent.inMemory(window.next, recent.olderIndex + 1, STEP_BYTES);
  }
}
