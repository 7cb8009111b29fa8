import type { Xts } from "../../platform/ciphers.ts";

/** The unit of AES. A block never crosses a sector, so a torn write leaves it old or new. */
export const BLOCK_BYTES = 16;
/** The data unit of XTS. Each costs a call into OpenSSL, which takes longer than its 4 KiB do. */
const UNIT_BYTES = 4096;

/** Rounds an offset down to the start of its block. */
export function blockStart(offset: number): number {
  return offset - (offset % BLOCK_BYTES);
}

/** Rounds an offset up to a block boundary. */
export function blockEnd(offset: number): number {
  return blockStart(offset + BLOCK_BYTES - 1);
}

/**
 * Encrypts and decrypts whole blocks of one file in place. `offset` is the position of `bytes` in
 * the file's contents.
 *
 * A block of zeros on the disk decrypts to zeros. So holes, preallocated space and lost writes read
 * as they do in a plain file, which the recovery of the WAL depends on. Encryption produces such a
 * block with a probability of 2^-128.
 */
export class BlockCipher {
  readonly #xts: Xts;

  constructor(xts: Xts) {
    this.#xts = xts;
  }

  encrypt(bytes: Uint8Array, offset: number): void {
    for (let at = 0; at < bytes.length;) {
      const part = partOfUnit(bytes, at, offset);
      part.set(this.#transform("encrypt", part, offset + at));
      at += part.length;
    }
  }

  decrypt(bytes: Uint8Array, offset: number): void {
    for (let at = 0; at < bytes.length;) {
      const part = partOfUnit(bytes, at, offset);
      this.#decryptPart(part, offset + at);
      at += part.length;
    }
  }

  #decryptPart(part: Uint8Array, offset: number): void {
    let zeroBytes = 0;
    for (let at = 0; at < part.length; at += BLOCK_BYTES) {
      if (isZeroBlock(part, at)) zeroBytes += BLOCK_BYTES;
    }
    if (zeroBytes === part.length) return;
    const plain = this.#transform("decrypt", part, offset);
    for (let at = 0; zeroBytes > 0 && at < part.length; at += BLOCK_BYTES) {
      if (isZeroBlock(part, at)) plain.fill(0, at, at + BLOCK_BYTES);
    }
    part.set(plain);
  }

  #transform(direction: keyof Xts, part: Uint8Array, offset: number): Uint8Array {
    const skipped = offset % UNIT_BYTES;
    const unit = (offset - skipped) / UNIT_BYTES;
    if (skipped === 0) return this.#xts[direction](unit, part);
    // OpenSSL always starts at the beginning of a unit. The result for the filler is dropped.
    const padded = Buffer.allocUnsafe(skipped + part.length);
    padded.set(part, skipped);
    return this.#xts[direction](unit, padded).subarray(skipped);
  }
}

/** The bytes from `at` to the end of their data unit. */
function partOfUnit(bytes: Uint8Array, at: number, offset: number): Uint8Array {
  return bytes.subarray(at, at + UNIT_BYTES - ((offset + at) % UNIT_BYTES));
}

function isZeroBlock(bytes: Uint8Array, start: number): boolean {
  for (let at = start; at < start + BLOCK_BYTES; at++) if (bytes[at] !== 0) return false;
  return true;
}
