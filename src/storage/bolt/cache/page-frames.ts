import type { ByteSpan } from "../../../base/span.ts";

/**
 * The bytes of a page stay the same for at least this many further loads. Code that reads pages
 * relies on it until it is done with them; the largest such piece of work, a batch of lookups,
 * loads 256 or a few more.
 */
export const FRAME_LOADS_MIN = 1024;
/** Frames are allocated in pieces of 2^6, so that memory grows only with need. */
const PIECE_SHIFT = 6;
const FRAMES_PER_PIECE = 1 << PIECE_SHIFT;
const PIECE_MASK = FRAMES_PER_PIECE - 1;
const NO_PAGE = -1;

/**
 * A cache of single pages, in memory that is used again (frames). Reading into fresh memory costs
 * three times as much as the read itself (page faults, then garbage). The price is that a page's
 * bytes may change while somebody still has them, but not before FRAME_LOADS_MIN further loads.
 * Pages that were not asked for again are dropped first (the clock algorithm). Frames are indexes
 * into large arrays: with an object for each, every lookup would wait for memory once more.
 */
export class PageFrames {
  /** Pages loaded so far; what FRAME_LOADS_MIN is counted with. */
  loads = 0;
  readonly #pageBytes: number;
  readonly #heldMax: number;
  readonly #pieces: Uint8Array[] = [];
  readonly #words: Int32Array[] = [];
  /** By page number: its frame + 1, or 0. */
  #frames = new Int32Array(1024);
  /** By frame: its page, or NO_PAGE. */
  #ids = new Int32Array(0);
  /** By frame: whether it was asked for since the clock's hand passed it. */
  #isUsed = new Uint8Array(0);
  #made = 0;
  #held = 0;
  #hand = 0;
  /** A ring of frames without a page, in the order in which they lost it, */
  #waiting = new Int32Array(0);
  /** and the value of `loads` at that moment. */
  #lostAt = new Float64Array(0);
  #waitingFrom = 0;
  #waitingCount = 0;

  /** Takes at most `bytesMax`, FRAME_LOADS_MIN pages, and one piece of memory. */
  constructor(pageBytes: number, bytesMax: number) {
    this.#pageBytes = pageBytes;
    this.#heldMax = Math.max(1, Math.floor(bytesMax / pageBytes));
  }

  /** Whether page `id` is in the cache; asking does not count as use. */
  has(id: number): boolean {
    return id < this.#frames.length && this.#frames[id] !== 0;
  }

  /** Reads the memory that `find` will need; the result means nothing. */
  prefetch(id: number): number {
    return id < this.#frames.length ? this.#frames[id]! : 0;
  }

  /** Sets `out` to page `id`; false when it is not in the cache. */
  find(id: number, out: ByteSpan): boolean {
    const frame = id < this.#frames.length ? this.#frames[id]! - 1 : -1;
    if (frame < 0) return false;
    this.#isUsed[frame] = 1;
    this.#show(frame, out);
    return true;
  }

  /** Makes room for page `id` and sets `out` to it; the caller must fill all of it at once. */
  load(id: number, out: ByteSpan): void {
    if (this.#ids.length === 0) this.#makeLists();
    this.delete(id);
    this.loads += 1;
    if (this.#held === this.#heldMax) this.#evict();
    const frame = this.#take();
    if (id >= this.#frames.length) this.#reach(id);
    this.#frames[id] = frame + 1;
    this.#ids[frame] = id;
    this.#isUsed[frame] = 0;
    this.#held += 1;
    this.#show(frame, out);
  }

  /**
   * The piece of memory with page `id`, as words; `out` of `find` or `load` tells the place in it.
   */
  wordsOf(id: number): Int32Array {
    return this.#words[(this.#frames[id]! - 1) >> PIECE_SHIFT]!;
  }

  /** Forgets page `id`, as its contents change. */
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

  #show(frame: number, out: ByteSpan): void {
    const start = (frame & PIECE_MASK) * this.#pageBytes;
    out.bytes = this.#pieces[frame >> PIECE_SHIFT]!;
    out.start = start;
    out.end = start + this.#pageBytes;
  }

  #reach(id: number): void {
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
      const piece = new Uint8Array(this.#pageBytes * FRAMES_PER_PIECE);
      this.#pieces.push(piece);
      this.#words.push(new Int32Array(piece.buffer));
    }
    this.#made += 1;
    return this.#made - 1;
  }
}
