// Describes failed handshakes. Common causes have Go's texts, which operators search for.

import { ECDSA_USAGE_REMEDY } from "../../../x509/openssl.ts";

/** The remote side closed the connection. TCP health checks do so, so it is no warning. */
export const EOF = "EOF";
/** The handshake has taken too long. */
export const TIMED_OUT = "tls: handshake timed out";
/** The remote side speaks plaintext. */
export const NOT_TLS = "tls: first record does not look like a TLS handshake";
/** A certificate was required but not sent. */
export const NO_CERTIFICATE = "tls: client didn't provide a certificate";

/** The beginnings of the errors with which a limit ends a handshake. */
export const HANDSHAKE_LIMITS: readonly string[] = [
  "tls: too many handshakes in flight",
  "tls: handshake is larger",
  TIMED_OUT,
];

/** For an error that OpenSSL's own look at the chain has left behind; see announced-names.ts. */
export const STRAY_ERROR_REMEDY =
  "the remote certificate file should have only " +
  "a well-formed certificate and the CAs that issued it";

const TEXTS: Readonly<Record<string, string>> = {
  ECONNRESET: EOF,
  ERR_SSL_ECC_CERT_NOT_FOR_SIGNING: `tls: ${ECDSA_USAGE_REMEDY}`,
  ERR_SSL_NO_SHARED_CIPHER:
    "tls: no cipher suite supported by both client and server " +
    `(one possible cause: ${ECDSA_USAGE_REMEDY})`,
  // Some versions of OpenSSL report a plaintext response in this way.
  ERR_SSL_PACKET_LENGTH_TOO_LONG: NOT_TLS,
  ERR_SSL_PEER_DID_NOT_RETURN_A_CERTIFICATE: NO_CERTIFICATE,
  ERR_SSL_UNSUPPORTED_PROTOCOL: "tls: client offered only unsupported versions",
  ERR_SSL_WRONG_VERSION_NUMBER: NOT_TLS,
};

/** One line for an error of OpenSSL or of a socket. */
export function errorText(
  error: Error & { code?: string; reason?: string; library?: string },
): string {
  const known = TEXTS[error.code ?? ""];
  if (known !== undefined) return known;
  if (error.reason === undefined) return error.message;
  if (error.library !== "SSL routines") return `tls: ${error.reason} (${STRAY_ERROR_REMEDY})`;
  const alert = / alert (.+)/u.exec(error.reason)?.[1];
  return alert === undefined ? `tls: ${error.reason}` : `remote error: tls: ${alert}`;
}
