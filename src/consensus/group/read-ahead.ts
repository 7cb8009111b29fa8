import { endWithin } from "../../raft/log/sizes.ts";
import { type Entry, NO_ENTRIES } from "../../raft/types.ts";
import type { LogReader, LogStorage } from "../state-machine.ts";
import {
  TransferThrottle,
  type TransferThrottleOptions,
} from "../../platform/sched/transfer-throttle.ts";
import type { RecentLog } from "./recent-log.ts";

/**
 * Bytes of entries in memory for one member: those that it has not acknowledged, and the next ones.
 * Half of a peer's queue, so that none is dropped there and has to be read again. With a round trip
 * of 10 ms this allows 800 MB/s.
 */
const AHEAD_BYTES_MAX = 8 * 1024 * 1024;
/** Bytes of the log that are read in one turn: half a millisecond where entries are small. */
const TURN_BYTES = 64 * 1024;
/** Memory of an entry besides its data. */
const ENTRY_BYTES = 128;

/** The entries that were read in one turn. */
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

export interface ReadAheadOptions extends TransferThrottleOptions {
  readonly log: Pick<LogStorage, "readerAt" | "isUnreadable">;
  readonly recent: RecentLog;
  /** Entries for member `id` were read. */
  readonly onRead: (id: bigint) => void;
  /** The log cannot be read at a place that a member needs. */
  readonly onFailure: (error: Error) => void;
}

/**
 * Reads old entries, from the log on the disk or from memory, for members that are behind. The Raft
 * core asks for entries and sends all that it gets at once, so they are read before it asks, some
 * in each turn, with pauses as for other long transfers.
 */
export class ReadAhead {
  readonly #options: ReadAheadOptions;
  readonly #pace: TransferThrottle;
  /** By member id, the one that has waited longest first. */
  readonly #windows = new Map<bigint, Window>();
  #isReading = false;

  constructor(options: ReadAheadOptions) {
    this.#options = options;
    this.#pace = new TransferThrottle(options);
  }

  /** Ids of the members that entries are read for. */
  get ids(): Iterable<bigint> {
    return this.#windows.keys();
  }

  /** True when there is such a member. */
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
   * Member `id` has everything before entry `index`, and needs that one next. For one that
   * `isProbed` only the first piece is read: all of them would leave at once when it answers.
   */
  want(id: bigint, index: number, isProbed: boolean): void {
    let window = this.#windows.get(id);
    if (window === undefined || index < window.first || index > window.next) {
      this.drop(id);
      window = { pieces: [], first: index, next: index, bytes: 0, bytesMax: 0, reader: null };
      this.#windows.set(id, window);
    }
    window.bytesMax = isProbed ? 1 : AHEAD_BYTES_MAX;
    const { pieces } = window;
    while (pieces.length > 0 && pieces[0]!.entries.at(-1)!.index < index) {
      const { entries, bytes } = pieces.shift()!;
      window.first += entries.length;
      window.bytes -= bytes;
    }
    if (this.#isReading || !this.#hasCapacity(window)) return;
    this.#isReading = true;
    this.#pace.next(this.#turn);
  }

  /** Nothing is read for member `id` any more. */
  drop(id: bigint): void {
    this.#windows.get(id)?.reader?.close();
    this.#windows.delete(id);
  }

  #hasCapacity({ bytes, bytesMax, next }: Window): boolean {
    return bytes < bytesMax && next <= this.#options.recent.olderIndex;
  }

  readonly #turn = (): void => {
    for (const [id, window] of this.#windows) {
      if (!this.#hasCapacity(window)) continue;
      // Next time the other members come first.
      this.#windows.delete(id);
      this.#windows.set(id, window);
      this.#read(id, window);
      this.#pace.next(this.#turn);
      return;
    }
    this.#isReading = false;
  };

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
    if (entries.length === 0) return;
    let bytes = 0;
    for (const { data } of entries) bytes += data.length + ENTRY_BYTES;
    window.pieces.push({ entries, bytes });
    window.bytes += bytes;
    window.next += entries.length;
    onRead(id);
  }

  /** None while the first one is still looked for. @throws Error when the log cannot be read. */
  #nextEntries(window: Window): readonly Entry[] {
    const { log, recent } = this.#options;
    if (window.next <= recent.forgottenIndex) {
      window.reader ??= log.readerAt(window.next);
      return window.reader.read(recent.forgottenIndex, (index) => recent.term(index), TURN_BYTES);
    }
    window.reader?.close();
    window.reader = null;
    return recent.inMemory(window.next, recent.olderIndex + 1, TURN_BYTES);
  }
}
