import type { ByteSpan } from "../../../base/span.ts";

/**
 * A frame's bytes stay valid for at least this many further loads. The largest operation that
 * relies on this, a batch of lookups, loads slightly more than 256 pages.
 */
export const FRAME_LOADS_MIN = 1024;
/** Frames are allocated 64 at a time, on demand. */
const PIECE_SHIFT = 6;
const FRAMES_PER_PIECE = 1 << PIECE_SHIFT;
const PIECE_MASK = FRAMES_PER_PIECE - 1;
const NO_PAGE = -1;
/** Written pages alone grow the pool to this many: enough for watchers that lag a little. */
const WRITTEN_FRAMES_MAX = 256;

/**
 * A buffer pool for pages of one size, with CLOCK eviction. Frames are reused, because page faults
 * and garbage make a read into fresh memory three times as expensive. A frame may therefore be
 * overwritten while a caller still refers to it, but only after FRAME_LOADS_MIN further loads.
 * Frames are array indexes and not objects, which saves a CPU cache miss per lookup.
 */
export class PageFrames {
  /** Number of loads so far; the clock for FRAME_LOADS_MIN. */
  loads = 0;
  readonly frameBytes: number;
  readonly #heldMax: number;
  readonly #pieces: Uint8Array[] = [];
  readonly #words: Int32Array[] = [];
  /** By page number: its frame + 1, or 0. */
  #frames = new Int32Array(1024);
  /** By frame: its page, or NO_PAGE. */
  #ids = new Int32Array(0);
  /** The CLOCK reference bit of each frame. */
  #isUsed = new Uint8Array(0);
  #made = 0;
  #held = 0;
  /** The size to which reads have grown the pool. */
  #heldByReads = 0;
  #hand = 0;
  /** A ring buffer of evicted frames, oldest first. */
  #waiting = new Int32Array(0);
  /** The value of `loads` when each frame in `#waiting` was evicted. */
  #lostAt = new Float64Array(0);
  #waitingFrom = 0;
  #waitingCount = 0;

  /** Uses at most `bytesMax`, plus FRAME_LOADS_MIN frames, plus one allocation of frames. */
  constructor(frameBytes: number, bytesMax: number) {
    this.frameBytes = frameBytes;
    this.#heldMax = Math.max(1, Math.floor(bytesMax / frameBytes));
  }

  /** Whether page `id` is cached. Does not set its reference bit. */
  has(id: number): boolean {
    return id < this.#frames.length && this.#frames[id] !== 0;
  }

  /** Warms the CPU cache for `find`. The return value is meaningless. */
  prefetch(id: number): number {
    return id < this.#frames.length ? this.#frames[id]! : 0;
  }

  /** Sets `out` to page `id`; false when it is not in the cache. */
  find(id: number, out: ByteSpan): boolean {
    const frame = id < this.#frames.length ? this.#frames[id]! - 1 : -1;
    if (frame < 0) return false;
    this.#isUsed[frame] = 1;
    this.#setSpan(frame, out);
    return true;
  }

  /** Assigns a frame to page `id` and points `out` at it. The caller must fill it immediately. */
  load(id: number, out: ByteSpan): void {
    if (this.#ids.length === 0) this.#makeLists();
    this.delete(id);
    this.loads += 1;
    if (this.#held === this.#heldMax) this.#evict();
    const frame = this.#take();
    if (id >= this.#frames.length) this.#growTo(id);
    this.#frames[id] = frame + 1;
    this.#ids[frame] = id;
    this.#isUsed[frame] = 0;
    this.#held += 1;
    this.#heldByReads = Math.max(this.#heldByReads, this.#held);
    this.#setSpan(frame, out);
  }

  /**
   * As `load`, for a page that was just written. Most such pages are history that nobody reads, so
   * they replace other pages, and only reads grow the pool.
   */
  loadWritten(id: number, out: ByteSpan): void {
    this.delete(id);
    if (this.#held >= Math.max(WRITTEN_FRAMES_MAX, this.#heldByReads)) this.#evict();
    const heldByReads = this.#heldByReads;
    this.load(id, out);
    this.#heldByReads = heldByReads;
  }

  /** True while a `load` evicts no other page. */
  get canGrow(): boolean {
    return this.#held < this.#heldMax;
  }

  /** A 32-bit view of the buffer that `find` or `load` returned for page `id`. */
  wordsOf(id: number): Int32Array {
    return this.#words[(this.#frames[id]! - 1) >> PIECE_SHIFT]!;
  }

  /** Invalidates page `id`. */
  delete(id: number): void {
    const frame = id < this.#frames.length ? this.#frames[id]! - 1 : -1;
    if (frame >= 0) this.#drop(frame);
  }

  /** Called by the first load: a file that is only checked or copied needs no frames. */
  #makeLists(): void {
    const framesMax = this.#heldMax + FRAME_LOADS_MIN + 1;
    this.#ids = new Int32Array(framesMax).fill(NO_PAGE);
    this.#isUsed = new Uint8Array(framesMax);
    this.#waiting = new Int32Array(framesMax);
    this.#lostAt = new Float64Array(framesMax);
  }

  #setSpan(frame: number, out: ByteSpan): void {
    const start = (frame & PIECE_MASK) * this.frameBytes;
    out.bytes = this.#pieces[frame >> PIECE_SHIFT]!;
    out.start = start;
    out.end = start + this.frameBytes;
  }

  #growTo(id: number): void {
    const frames = new Int32Array(Math.max(id + 1, this.#frames.length * 2));
    frames.set(this.#frames);
    this.#frames = frames;
  }

  #evict(): void {
    for (;;) {
      const frame = this.#hand;
      this.#hand = frame + 1 < this.#made ? frame + 1 : 0;
      if (this.#ids[frame] === NO_PAGE) continue;
      if (this.#isUsed[frame] === 0) {
        this.#drop(frame);
        return;
      }
      this.#isUsed[frame] = 0;
    }
  }

  #drop(frame: number): void {
    this.#frames[this.#ids[frame]!] = 0;
    this.#ids[frame] = NO_PAGE;
    this.#held -= 1;
    const ring = this.#waiting.length;
    const at = (this.#waitingFrom + this.#waitingCount) % ring;
    this.#waiting[at] = frame;
    this.#lostAt[at] = this.loads;
    this.#waitingCount += 1;
  }

  #take(): number {
    const from = this.#waitingFrom;
    const isFull = this.#made === this.#ids.length;
    if (this.#waitingCount > 0 && (isFull || this.loads - this.#lostAt[from]! > FRAME_LOADS_MIN)) {
      this.#waitingFrom = (from + 1) % this.#waiting.length;
      this.#waitingCount -= 1;
      return this.#waiting[from]!;
    }
    if (this.#made >> PIECE_SHIFT === this.#pieces.length) {
      const piece = new Uint8Array(this.frameBytes * FRAMES_PER_PIECE);
      this.#pieces.push(piece);
      this.#words.push(new Int32Array(piece.buffer));
    }
    this.#made += 1;
    return this.#made - 1;
  }
}
