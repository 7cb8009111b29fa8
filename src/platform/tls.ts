// The TLS seam. The implementation is in node/tls, and is loaded only when TLS is used.

import type { ByteSocket, TlsUse } from "./network.ts";

/** The client and metrics listeners share one set of certificates; peers have another. */
export type TlsRole = "client" | "peer";

/** Called when a limit on TLS handshakes or TLS records has slowed or closed a connection. */
export type OnTlsLimit = (limit: string, remoteAddress: string) => void;

/** The certificates and checks of one role (etcd's `TLSInfo`). An absent or empty field is off. */
export interface TlsConfig {
  /** PEM: the certificate, followed by any intermediate CAs. */
  readonly certFile?: string;
  readonly keyFile?: string;
  /** The pair for outgoing connections. Defaults to `certFile` and `keyFile`. */
  readonly clientCertFile?: string;
  readonly clientKeyFile?: string;
  /** PEM bundle. Setting it makes client certificates mandatory. Defaults to the system's CAs. */
  readonly trustedCaFile?: string;
  /** Makes client certificates mandatory. Only with this may a common name identify a user. */
  readonly clientCertAuth?: boolean;
  /** Certificate revocation list, DER or PEM. */
  readonly crlFile?: string;
  /** The remote certificate must have one of these common names. */
  readonly allowedCommonNames?: readonly string[];
  /** The remote certificate must be valid for one of these host names or IP addresses. */
  readonly allowedHostnames?: readonly string[];
  /** Turns off `TlsUse.checksRemoteAddress`. */
  readonly skipClientSanVerification?: boolean;
  /** Without `certFile`: uses a self-signed certificate, and ignores all other fields. */
  readonly autoTls?: boolean;
}

/** A protocol version, as etcd's flags spell it. */
export type TlsVersion = "TLS1.2" | "TLS1.3";

/** A certificate to generate at `certFile` and `keyFile`, unless both exist. */
export interface SelfSigned {
  readonly hosts: readonly string[];
  readonly validityYears: number;
}

/** Everything that determines a `TlsEndpoint`. */
export interface TlsEndpointOptions extends TlsConfig {
  readonly role: TlsRole;
  readonly minVersion: TlsVersion;
  readonly maxVersion: TlsVersion;
  /** Keys of `CIPHER_SUITES`; empty for the defaults. */
  readonly cipherSuites: readonly string[];
  /** The current limit for accepted connections whose handshake is not complete. */
  readonly pendingMax: () => number;
  /** Sets `TlsSession.subject`, if `clientCertAuth` is on. */
  readonly reportsSubject?: boolean;
  /** If set, the certificates of dialled servers are not verified. */
  readonly selfSigned?: SelfSigned;
}

/**
 * Secures the connections of one role. Every handshake uses the current content of the files, or
 * their previous content while a read of them hangs.
 */
export interface TlsEndpoint {
  /**
   * Takes over a newly accepted socket, and calls `secured` once the client has passed every check.
   * Otherwise logs the reason and closes the socket.
   */
  accept(socket: ByteSocket, use: TlsUse, secured: (socket: ByteSocket) => void): void;
  /** Takes over a newly dialled socket. The server's certificate must be valid for `serverName`. */
  connect(socket: ByteSocket, serverName: string, done: (result: ByteSocket | Error) => void): void;
  /** Aborts the handshakes in flight. Established connections stay open. */
  close(): void;
}

/** A certificate, key or revocation list cannot be used. The message names the file. */
export class TlsFileError extends Error {
  override readonly name = "TlsFileError";
  /** One sentence for the operator. */
  readonly remedy: string;

  constructor(message: string, remedy: string) {
    super(message);
    this.remedy = remedy;
  }
}

/**
 * The cipher suites that Go knows, with OpenSSL's names. Null marks a name that is accepted but
 * selects nothing: TLS 1.3 suites are always on, as in Go, and Node has neither RC4 nor 3DES.
 */
export const CIPHER_SUITES: Readonly<Record<string, string | null>> = {
  TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256: "ECDHE-ECDSA-AES128-GCM-SHA256",
  TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256: "ECDHE-RSA-AES128-GCM-SHA256",
  TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384: "ECDHE-ECDSA-AES256-GCM-SHA384",
  TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384: "ECDHE-RSA-AES256-GCM-SHA384",
  TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256: "ECDHE-ECDSA-CHACHA20-POLY1305",
  TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256: "ECDHE-RSA-CHACHA20-POLY1305",
  TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305: "ECDHE-ECDSA-CHACHA20-POLY1305",
  TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305: "ECDHE-RSA-CHACHA20-POLY1305",
  TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA: "ECDHE-ECDSA-AES128-SHA",
  TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA: "ECDHE-RSA-AES128-SHA",
  TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA: "ECDHE-ECDSA-AES256-SHA",
  TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA: "ECDHE-RSA-AES256-SHA",
  TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256: "ECDHE-ECDSA-AES128-SHA256",
  TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256: "ECDHE-RSA-AES128-SHA256",
  TLS_RSA_WITH_AES_128_GCM_SHA256: "AES128-GCM-SHA256",
  TLS_RSA_WITH_AES_256_GCM_SHA384: "AES256-GCM-SHA384",
  TLS_RSA_WITH_AES_128_CBC_SHA: "AES128-SHA",
  TLS_RSA_WITH_AES_256_CBC_SHA: "AES256-SHA",
  TLS_RSA_WITH_AES_128_CBC_SHA256: "AES128-SHA256",
  TLS_AES_128_GCM_SHA256: null,
  TLS_AES_256_GCM_SHA384: null,
  TLS_CHACHA20_POLY1305_SHA256: null,
  TLS_ECDHE_ECDSA_WITH_RC4_128_SHA: null,
  TLS_ECDHE_RSA_WITH_RC4_128_SHA: null,
  TLS_RSA_WITH_RC4_128_SHA: null,
  TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA: null,
  TLS_RSA_WITH_3DES_EDE_CBC_SHA: null,
};
