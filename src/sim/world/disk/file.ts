import { copyBytes } from "../../../base/byte-writer.ts";
import type { Prng } from "../../../base/prng.ts";

/** The unit that a disk writes completely or not at all. */
export const SECTOR_BYTES = 512;

/** Copies of a file share pieces of this size until one of them is changed. */
const PIECE_BYTES = 4096;
const PIECE_SECTORS = PIECE_BYTES / SECTOR_BYTES;

/** Bytes of any length; pieces that are not stored are zeros. */
class Sparse {
  /** Missing pieces are zeros. */
  #pieces: (Uint8Array | undefined)[] = [];
  /** Pieces that are not shared with a copy. */
  #own = new Set<number>();

  /** Writes `source[start, end)` at `offset`. */
  write(source: Uint8Array, start: number, end: number, offset: number): void {
    for (let at = start, to = offset; at < end;) {
      const inner = to % PIECE_BYTES;
      const bytes = Math.min(PIECE_BYTES - inner, end - at);
      copyBytes(source, at, at + bytes, this.#writable(Math.floor(to / PIECE_BYTES)), inner);
      at += bytes;
      to += bytes;
    }
  }

  read(target: Uint8Array, offset: number): void {
    for (let at = 0; at < target.length;) {
      const piece = this.#pieces[Math.floor((offset + at) / PIECE_BYTES)];
      const inner = (offset + at) % PIECE_BYTES;
      const bytes = Math.min(PIECE_BYTES - inner, target.length - at);
      if (piece === undefined) target.fill(0, at, at + bytes);
      else target.set(piece.subarray(inner, inner + bytes), at);
      at += bytes;
    }
  }

  /** Makes everything from `offset` on zero. */
  cut(offset: number): void {
    if (offset >= this.storedBytes) return;
    const whole = Math.ceil(offset / PIECE_BYTES);
    for (let piece = whole; piece < this.#pieces.length; piece++) this.#own.delete(piece);
    this.#pieces.length = Math.min(whole, this.#pieces.length);
    if (offset % PIECE_BYTES > 0) this.#writable(whole - 1).fill(0, offset % PIECE_BYTES);
  }

  copySector(from: Sparse, sector: number): void {
    const piece = Math.floor(sector / PIECE_SECTORS);
    const start = (sector % PIECE_SECTORS) * SECTOR_BYTES;
    const source = from.#pieces[piece];
    if (source === this.#pieces[piece]) return;
    const target = this.#writable(piece);
    if (source === undefined) target.fill(0, start, start + SECTOR_BYTES);
    else copyBytes(source, start, start + SECTOR_BYTES, target, start);
  }

  /** Shares a piece with `from`, until one of the two changes it. */
  sharePiece(from: Sparse, piece: number): void {
    const source = from.#pieces[piece];
    while (this.#pieces.length < piece) this.#pieces.push(undefined);
    this.#pieces[piece] = source;
    this.#own.delete(piece);
    from.#own.delete(piece);
  }

  /** A copy that shares all pieces; each is copied only when one of the two changes it. */
  clone(): Sparse {
    const copy = new Sparse();
    copy.#pieces = this.#pieces.slice();
    this.#own = new Set();
    return copy;
  }

  /** All bytes from this offset on are zero. */
  get storedBytes(): number {
    return this.#pieces.length * PIECE_BYTES;
  }

  #writable(piece: number): Uint8Array {
    const old = this.#pieces[piece];
    if (old !== undefined && this.#own.has(piece)) return old;
    const bytes = old?.slice() ?? new Uint8Array(PIECE_BYTES);
    this.#put(piece, bytes);
    return bytes;
  }

  /** Stores `bytes` as this piece, and takes ownership of the array. */
  #put(piece: number, bytes: Uint8Array): void {
    while (this.#pieces.length < piece) this.#pieces.push(undefined);
    this.#pieces[piece] = bytes;
    this.#own.add(piece);
  }
}

/**
 * One file: its contents in the page cache, which programs read, and on the medium, which remain
 * after a power loss; each with its own size.
 *
 * Invariant: sectors that are not dirty are the same in both, unless a failed sync has lost them.
 */
export class VirtualFile {
  #cache = new Sparse();
  #medium = new Sparse();
  readonly #dirty = new Set<number>();
  #size = 0;
  #mediumSize = 0;
  /** Bytes of the device's capacity that this file uses. */
  chargedBytes = 0;
  /** The handle that holds the lock, by lock kind. */
  readonly locks = new Map<string, object>();

  get size(): number {
    return this.#size;
  }

  /** A copy for another device, without locks. */
  clone(): VirtualFile {
    const copy = new VirtualFile();
    copy.#cache = this.#cache.clone();
    copy.#medium = this.#medium.clone();
    for (const sector of this.#dirty) copy.#dirty.add(sector);
    copy.#size = this.#size;
    copy.#mediumSize = this.#mediumSize;
    copy.chargedBytes = this.chargedBytes;
    return copy;
  }

  get dirtySectors(): number {
    return this.#dirty.size;
  }

  read(target: Uint8Array, offset: number): number {
    const length = Math.max(0, Math.min(target.length, this.#size - offset));
    this.#cache.read(target.subarray(0, length), offset);
    return length;
  }

  /** Writes `bytes[start, end)` at `offset`. */
  write(bytes: Uint8Array, start: number, end: number, offset: number): void {
    if (start === end) return;
    const endOffset = offset + end - start;
    this.#cache.write(bytes, start, end, offset);
    this.#markDirty(offset, endOffset);
    this.#size = Math.max(this.#size, endOffset);
  }

  /** Shortens the file, or extends it with zeros. */
  resize(lengthBytes: number): void {
    if (lengthBytes < this.#size) {
      const stored = Math.max(this.#cache.storedBytes, this.#medium.storedBytes);
      this.#markDirty(lengthBytes, Math.min(this.#size, stored));
      this.#cache.cut(lengthBytes);
    }
    this.#size = lengthBytes;
  }

  sync(): void {
    for (const sector of this.#dirty) {
      if (sector % PIECE_SECTORS === 0 && this.#isAllDirty(sector, sector + PIECE_SECTORS)) {
        this.#medium.sharePiece(this.#cache, sector / PIECE_SECTORS);
      } else this.#medium.copySector(this.#cache, sector);
    }
    this.#dirty.clear();
    this.#mediumSize = this.#size;
  }

  /**
   * A failed sync, as on Linux: some pages reach the medium, and the others count as clean from now
   * on. Programs still read them, a later sync succeeds without writing them, and a power loss
   * loses them.
   */
  failSync(prng: Prng): void {
    this.writeBack(prng, 0.5);
    this.#dirty.clear();
  }

  /**
   * Writes each dirty sector to the medium with this probability, as the kernel may do at any time.
   */
  writeBack(prng: Prng, probability: number): void {
    for (const sector of this.#dirty) {
      if (!prng.chance(probability)) continue;
      this.#medium.copySector(this.#cache, sector);
      this.#dirty.delete(sector);
    }
  }

  /**
   * Simulates a power loss. A random subset of dirty sectors survives, with the old or new size.
   * A file that has grown may also end at a page in between, as on ext4 and XFS, which raise the
   * size as they write the pages back.
   */
  losePower(prng: Prng): void {
    this.writeBack(prng, 0.5);
    const outcome = prng.float();
    if (outcome < 0.5) this.#mediumSize = this.#size;
    else if (outcome < 0.75 && this.#size > this.#mediumSize) {
      const reached = prng.between(this.#mediumSize, this.#size);
      this.#mediumSize = Math.max(this.#mediumSize, reached - (reached % PIECE_BYTES));
    }
    this.#dirty.clear();
    this.#medium.cut(this.#mediumSize);
    this.#cache = this.#medium.clone();
    this.#size = this.#mediumSize;
  }

  /** Corrupts the file silently: XORs the byte at `offset` with `mask`. */
  flip(offset: number, mask: number): void {
    const byte = new Uint8Array(1);
    for (const side of [this.#cache, this.#medium]) {
      side.read(byte, offset);
      byte[0] ^= mask;
      side.write(byte, 0, 1, offset);
    }
  }

  #isAllDirty(from: number, to: number): boolean {
    for (let sector = from; sector < to; sector++) if (!this.#dirty.has(sector)) return false;
    return true;
  }

  #markDirty(start: number, end: number): void {
    const last = Math.ceil(end / SECTOR_BYTES);
    for (let s = Math.floor(start / SECTOR_BYTES); s < last; s++) this.#dirty.add(s);
  }
}
