/**
 * Cryptography, always from a library. Authentication, once there is one, will add more functions.
 */
export interface Crypto {
  /** SHA-1 of `bytes`, 20 bytes; only for etcd's ids of members and clusters. */
  sha1(bytes: Uint8Array): Uint8Array;
  /** Creates an incremental SHA-256 hash, used for snapshot digests. */
  newSha256(): Digest;
}

/** An incremental hash. */
export interface Digest {
  update(bytes: Uint8Array): void;
  /** Returns the digest. To be called once, at the end. */
  finish(): Uint8Array;
}
