// The header of an encrypted file: the file's own data key, wrapped by a master key.

import { bufferText, byteBuffer } from "../../base/text.ts";
import type { Ciphers } from "../../platform/ciphers.ts";
import type { Disk, FileId } from "../../platform/disk.ts";

/** The header has two equal copies, a page apart, so that one bad sector does not lose the file. */
const COPY_OFFSETS = [0, 4096] as const;
/** Whole pages, so that sectors and pages of the contents stay aligned on the disk. */
export const HEADER_BYTES = 8192;

/**
 * Reads as a WAL frame of 16 bytes that is not valid protobuf. etcd therefore reports corruption.
 * It would take a larger length for a torn write, and truncate the file.
 */
export const ENCRYPTED_MAGIC = byteBuffer("\x10\0\0\0\0\0\0\0\x07skein aes-xts 1");
const KEY_ID_BYTES = 16;
/** XTS-AES-256 takes two AES keys. */
const DATA_KEY_BYTES = 64;
const WRAPPED_START = ENCRYPTED_MAGIC.length + KEY_ID_BYTES;
const WRAPPED_END = WRAPPED_START + DATA_KEY_BYTES + 8;

/**
 * What the beginning of a file says.
 * - `blank`: only zeros. Nothing was written yet, or a crash came before the first sync.
 * - `locked`: encrypted, but none of the given keys opens it. It names the master key `keyId`.
 */
export type Header =
  | { readonly kind: "blank" | "plain" }
  | { readonly kind: "locked"; readonly keyId: string }
  | { readonly kind: "open"; readonly dataKey: Uint8Array };

/** The master keys. The first wraps data keys, and all of them unwrap. */
export class MasterKeys {
  readonly ciphers: Ciphers;
  /** In the order of the keys. */
  readonly ids: readonly string[];
  readonly #keys: readonly Uint8Array[];

  constructor(ciphers: Ciphers, keys: readonly Uint8Array[]) {
    this.ciphers = ciphers;
    this.ids = keys.map((key) => ciphers.keyId(key));
    this.#keys = keys;
  }

  newDataKey(): Uint8Array {
    return this.ciphers.randomBytes(DATA_KEY_BYTES);
  }

  /** All `HEADER_BYTES` of a file with this data key. Each copy lies within one sector. */
  encodeHeader(dataKey: Uint8Array): Uint8Array {
    const wrapped = this.ciphers.wrap(this.#keys[0], dataKey);
    const copy = Buffer.concat([ENCRYPTED_MAGIC, Buffer.from(this.ids[0]), wrapped]);
    const bytes = new Uint8Array(HEADER_BYTES);
    for (const offset of COPY_OFFSETS) bytes.set(copy, offset);
    return bytes;
  }

  /** The data key in one copy of a header; null if no master key fits. */
  unwrap(copy: Uint8Array): Uint8Array | null {
    for (const key of this.#keys) {
      const dataKey = this.ciphers.unwrap(key, copy.subarray(WRAPPED_START, WRAPPED_END));
      if (dataKey !== null) return dataKey;
    }
    return null;
  }
}

/** Reads the header of a file on a disk that does not decrypt. @throws DiskError. */
export function readHeader(disk: Disk, file: FileId, keys: MasterKeys | null): Header {
  const bytes = Buffer.alloc(HEADER_BYTES);
  disk.readSync(file, bytes, 0);
  if (isZero(bytes)) return { kind: "blank" };
  const [first, second] = COPY_OFFSETS.map((at) => bytes.subarray(at, at + WRAPPED_END));
  const dataKey = keys?.unwrap(first) ?? keys?.unwrap(second) ?? null;
  if (dataKey !== null) return { kind: "open", dataKey };
  // In a plain file, a client's value can imitate the second copy, but never the first.
  const copy = isZero(first) ? second : first;
  if (!ENCRYPTED_MAGIC.equals(copy.subarray(0, ENCRYPTED_MAGIC.length))) return { kind: "plain" };
  return { kind: "locked", keyId: bufferText(copy, ENCRYPTED_MAGIC.length, WRAPPED_START) };
}

/** `readHeader` by path. @throws DiskError. */
export function headerAt(disk: Disk, path: string, keys: MasterKeys | null): Header {
  const file = disk.openSync(path, {});
  try {
    return readHeader(disk, file, keys);
  } finally {
    disk.closeSync(file);
  }
}

/** True if all bytes are zero. */
export function isZero(bytes: Uint8Array): boolean {
  // Each byte equals its successor. The native comparison is much faster than a loop.
  return !bytes[0] && Buffer.compare(bytes.subarray(1), bytes.subarray(0, -1)) === 0;
}
