import type { BufferPool } from "../../../base/buffer-pool.ts";
import { Queue } from "../../../base/queue.ts";
import { VALID_READS, type ValueHold } from "../../backend/backend.ts";

/** The memory of an entry besides its value, measured. */
export const ENTRY_BYTES = 256;
/**
 * Holds may keep as many evicted bytes as the cache has, and at least these. That is enough for ten
 * watchers that read the largest values at different revisions.
 */
export const HELD_BYTES_MIN = 16 * 1024 * 1024;
const NO_BYTES = new Uint8Array(0);

interface Entry {
  readonly main: number;
  readonly sub: number;
  value: Uint8Array;
  readonly slot: number;
  /** The number of the last read that has returned the value. */
  lastRead: number;
  /** The CLOCK reference bit. */
  isUsed: boolean;
  /** Counts the holds, and the cache itself until it evicts the entry. 0 ends all holds. */
  users: number;
}

/**
 * The values of long leaves that were read last, with CLOCK eviction. Watchers that are at nearly
 * the same revision share them. The value of a revision never changes, so no entry becomes stale.
 *
 * Invariant: a buffer goes back to the pool only if nobody holds it, and more than VALID_READS
 * reads have followed the last one that returned it.
 * Invariant: the evicted values that are still held have a bounded size.
 */
export class ValueCache {
  readonly #buffers: BufferPool;
  readonly #bytesMax: number;
  readonly #slots: (Entry | null)[] = [];
  readonly #freeSlots: number[] = [];
  /** All cached entries, in the order in which eviction looks at them. */
  readonly #clock = new Queue<Entry>();
  /** The evicted entries that are still held, with the one that was used longest ago first. */
  readonly #held = new Set<Entry>();
  #heldBytes = 0;
  #bytes = 0;
  #reads = 0;
  #isInBatch = false;
  #last: Entry | null = null;
  /** The entries that the last VALID_READS reads have returned; null unless the cache is strict. */
  readonly #recent: Set<Entry> | null;

  /**
   * The cache keeps up to `bytesMax`, and always the newest value. `isStrict` is for tests: the
   * cache then recycles the buffer of each read as early as allowed. That exposes a reader that
   * keeps the bytes for too long, even if nothing is evicted.
   */
  constructor(buffers: BufferPool, bytesMax: number, isStrict = buffers.overwrites) {
    this.#recent = isStrict ? new Set() : null;
    this.#buffers = buffers;
    this.#bytesMax = bytesMax;
  }

  /** The value of the change (main, sub), if `slot` still has it. This counts as a read. */
  get(slot: number, main: number, sub: number): Uint8Array | null {
    const entry = slot < this.#slots.length ? this.#slots[slot]! : null;
    if (entry === null || entry.main !== main || entry.sub !== sub) return null;
    entry.isUsed = true;
    this.#countRead(entry);
    return entry.value;
  }

  /** Takes over `value`, a buffer of the pool, and returns its slot. This counts as a read. */
  add(main: number, sub: number, value: Uint8Array): number {
    const slot = this.#freeSlots.pop() ?? this.#slots.length;
    const entry = { main, sub, value, slot, lastRead: 0, isUsed: false, users: 1 };
    this.#slots[slot] = entry;
    this.#countRead(entry);
    this.#bytes += ENTRY_BYTES + value.length;
    while (this.#bytes > this.#bytesMax && this.#clock.size > 0) this.#evict();
    this.#clock.push(entry);
    return slot;
  }

  /** Runs `read`, and counts all its reads as one. */
  inBatch<T>(read: () => T): T {
    this.#reads += 1;
    this.#isInBatch = true;
    try {
      return read();
    } finally {
      this.#isInBatch = false;
    }
  }

  /** See `Backend.hold`. Null unless the last read returned `value`. */
  hold(value: Uint8Array): ValueHold | null {
    let entry = this.#last;
    if (entry?.value !== value) return null;
    entry.users += 1;
    return {
      renew: () => {
        if (entry === null || entry.users === 0) return null;
        if (this.#held.delete(entry)) this.#held.add(entry);
        this.#countRead(entry);
        return entry.value;
      },
      release: () => {
        if (entry !== null && entry.users > 0) this.#setUsers(entry, entry.users - 1);
        entry = null;
      },
    };
  }

  #countRead(entry: Entry): void {
    if (!this.#isInBatch) this.#reads += 1;
    entry.lastRead = this.#reads;
    this.#last = entry;
    if (this.#recent !== null) this.#moveExpired(this.#recent, entry);
  }

  /** Moves the cached values that no reader may use any more to other buffers. */
  #moveExpired(recent: Set<Entry>, newest: Entry): void {
    recent.delete(newest);
    for (const entry of recent.add(newest)) {
      if (this.#reads - entry.lastRead <= VALID_READS) return;
      recent.delete(entry);
      if (entry.users > 1 || this.#slots[entry.slot] !== entry) continue;
      const expired = entry.value;
      entry.value = this.#buffers.copy(expired);
      this.#buffers.give(expired);
    }
  }

  #evict(): void {
    let entry = this.#clock.shift()!;
    while (entry.isUsed) {
      entry.isUsed = false;
      this.#clock.push(entry);
      entry = this.#clock.shift()!;
    }
    this.#slots[entry.slot] = null;
    this.#freeSlots.push(entry.slot);
    this.#bytes -= ENTRY_BYTES + entry.value.length;
    this.#setUsers(entry, entry.users - 1);
    if (entry.users > 0) this.#keepHeld(entry);
  }

  /** Each client that stops reading keeps a hold, so the oldest holds end at the limit. */
  #keepHeld(entry: Entry): void {
    this.#held.add(entry);
    this.#heldBytes += entry.value.length;
    for (const oldest of this.#held) {
      if (this.#heldBytes <= Math.max(this.#bytesMax, HELD_BYTES_MIN)) return;
      this.#setUsers(oldest, 0);
    }
  }

  #setUsers(entry: Entry, users: number): void {
    entry.users = users;
    if (users > 0) return;
    const { value } = entry;
    entry.value = NO_BYTES;
    if (this.#held.delete(entry)) this.#heldBytes -= value.length;
    if (this.#reads - entry.lastRead > VALID_READS) this.#buffers.give(value);
  }
}
