// What every TLS context needs so that OpenSSL's handshake accepts the certificates that Go's does.

import type * as Crypto from "node:crypto";
import type * as Tls from "node:tls";
import type { Certificate } from "./certificate.ts";

/**
 * Ends each cipher list. Node's default level refuses RSA keys of 1,024 bits, which etcd accepts.
 * Finite-field key exchange is off, as in Go, because this level would also allow its weak groups.
 */
export const SECURITY_LEVEL = "!kDHE:@SECLEVEL=1";

/** OpenSSL insists on this key usage during the handshake, and has no option to ignore it. */
export const ECDSA_USAGE_REMEDY =
  "with TLS 1.2, a server's ECDSA or Ed25519 certificate needs the key usage digitalSignature; " +
  "add that usage, or use TLS 1.3";

/** Node has no constant for this option. A distribution's OpenSSL may compress by default. */
const SSL_OP_NO_RX_CERTIFICATE_COMPRESSION = 2 ** 33;

/** Loads `node:crypto` on first use, so that a plaintext client starts without it. */
export function nodeCrypto(): typeof Crypto {
  return process.getBuiltinModule("node:crypto");
}

/** Loads `node:tls` on first use, for the same reason. */
export function nodeTls(): typeof Tls {
  return process.getBuiltinModule("node:tls");
}

/** False on Bun, whose BoringSSL reports version 1 and refuses our settings. */
export function hasOpenSsl(): boolean {
  return Number.parseInt(process.versions.openssl) >= 3;
}

/**
 * The option `secureOptions`. Renegotiation could change the certificate after our checks, and the
 * filter cannot read compressed certificates. The number has more than 32 bits, so neither `|` nor
 * the option `honorCipherOrder` may be used with it.
 */
export function secureOptions(): number {
  const { SSL_OP_NO_RENEGOTIATION } = nodeCrypto().constants;
  return SSL_OP_NO_RENEGOTIATION + (hasOpenSsl() ? SSL_OP_NO_RX_CERTIFICATE_COMPRESSION : 0);
}

/** Encodes certificates for the options `cert` and `ca`. */
export function certificatesPem(certificates: readonly Certificate[]): string {
  return certificates.map(({ x509 }) => x509.toString()).join("");
}

/** Encodes a private key for the option `key`. */
export function privateKeyPem(key: Crypto.KeyObject): string {
  return String(key.export({ type: "pkcs8", format: "pem" }));
}

/**
 * The CAs that the system trusts, as PEM texts. On macOS and Windows, Node's list may hold only
 * those that an administrator has added, so Node's own stand in for the public ones.
 */
export function systemCertificates(): string[] {
  const { getCACertificates } = nodeTls();
  const lacksPublic = process.platform === "darwin" || process.platform === "win32";
  return [...getCACertificates("system"), ...(lacksPublic ? getCACertificates("bundled") : [])];
}
