/** The primitives of encryption at rest, always from a library. */
export interface Ciphers {
  /** Returns `count` bytes that nobody can predict. */
  randomBytes(count: number): Uint8Array;
  /** Names a master key without revealing it: 16 hexadecimal digits. */
  keyId(masterKey: Uint8Array): string;
  /** AES-256 key wrap (RFC 3394). The result is deterministic, and 8 bytes longer than `key`. */
  wrap(masterKey: Uint8Array, key: Uint8Array): Uint8Array;
  /** Returns null if `wrapped` was changed, or was made with another master key. */
  unwrap(masterKey: Uint8Array, wrapped: Uint8Array): Uint8Array | null;
  /** XTS-AES-256 (IEEE 1619) with a key of 64 bytes. */
  xts(key: Uint8Array): Xts;
}

/**
 * Transforms the beginning of the data unit with the number `unit`, and returns new memory. The
 * length of `bytes` is a multiple of 16. Each block of 16 bytes is independent of the others.
 */
export interface Xts {
  encrypt(unit: number, bytes: Uint8Array): Uint8Array;
  decrypt(unit: number, bytes: Uint8Array): Uint8Array;
}
