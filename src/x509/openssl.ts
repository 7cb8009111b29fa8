// What every TLS context needs so that OpenSSL's handshake accepts the certificates that Go's does.

import type * as Crypto from "node:crypto";
import { createRequire } from "node:module";
import type { Certificate } from "./certificate.ts";

/**
 * Ends each cipher list. Node's default level refuses RSA keys of 1,024 bits, which etcd accepts.
 * Finite-field key exchange is off, as in Go, because this level would also allow its weak groups.
 */
export const SECURITY_LEVEL = "!kDHE:@SECLEVEL=1";

/** OpenSSL insists on this key usage during the handshake, and has no option to ignore it. */
export const ECDSA_USAGE_REMEDY =
  "with TLS 1.2, a server's ECDSA certificate needs the key usage digitalSignature; " +
  "add that usage, or use TLS 1.3";

/** Loads `node:crypto` on first use, so that a plaintext client starts without it. */
export function nodeCrypto(): typeof Crypto {
  return createRequire(process.execPath)("node:crypto") as typeof Crypto;
}

/** Encodes certificates for the options `cert` and `ca`. */
export function certificatesPem(certificates: readonly Certificate[]): string {
  return certificates.map(({ x509 }) => x509.toString()).join("");
}

/** Encodes a private key for the option `key`. */
export function privateKeyPem(key: Crypto.KeyObject): string {
  return String(key.export({ type: "pkcs8", format: "pem" }));
}
