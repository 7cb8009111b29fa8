/** Cryptography, always from a library. */
export interface Crypto {
  /** SHA-1 of `bytes`, 20 bytes; only for etcd's ids of members and clusters. */
  sha1(bytes: Uint8Array): Uint8Array;
  /** Creates an incremental SHA-256 hash, used for snapshot digests. */
  newSha256(): Digest;
  readonly passwords: Passwords;
  /** Reads the keys for JSON Web Tokens. @throws Error that names the unusable file. */
  openJwt(options: JwtKeyOptions): Jwt;
}

/** An incremental hash. */
export interface Digest {
  update(bytes: Uint8Array): void;
  /** Returns the digest. To be called once, at the end. */
  finish(): Uint8Array;
}

/** bcrypt. Each operation occupies another thread until it calls `done`, so callers limit them. */
export interface Passwords {
  /** Hashes with a random salt. The work is proportional to 2^cost. */
  hash(password: string, cost: number, done: (hash: string | Error) => void): void;
  /** A malformed hash matches no password. An Error means that the check could not be made. */
  verify(password: string, hash: string, done: (matches: boolean | Error) => void): void;
}

/** The key options of `--auth-token=jwt`. A file name is empty if it was not given. */
export interface JwtKeyOptions {
  /** The `alg` of RFC 7518, such as RS256. */
  readonly signMethod: string;
  readonly privateKeyFile: string;
  readonly publicKeyFile: string;
}

/** What etcd's tokens state. */
export interface JwtClaims {
  readonly username: string;
  /** The auth revision at the time of the login. */
  readonly revision: number;
  /** Unix ms; Infinity for a token without `exp`. */
  readonly expiresMs: number;
  /** Identifies the password of the login. etcd does not state it. */
  readonly passwordId?: string | undefined;
}

/** Signs and verifies JSON Web Tokens with one key, on another thread. */
export interface Jwt {
  sign(claims: JwtClaims, done: (token: string | Error) => void): void;
  /** `done` gets null unless the token is valid at `wallMs`. */
  verify(token: string, wallMs: number, done: (claims: JwtClaims | null) => void): void;
}
