// Loads and validates the client's certificates, and builds the options of a TLS connection.
import type * as Crypto from "node:crypto";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { isIP } from "node:net";
import type * as Tls from "node:tls";
import { getSystemErrorMap } from "node:util";
import type { Target, TlsOptions } from "./platform.ts";

/** A certificate, key or CA cannot be used. The message names the file or option. */
export class TlsConfigError extends Error {
  override readonly name = "TlsConfigError";
}

/** Loads `node:tls` on first use, so that a plaintext client starts without it. */
export function nodeTls(): typeof Tls {
  return createRequire(process.execPath)("node:tls") as typeof Tls;
}

function nodeCrypto(): typeof Crypto {
  return createRequire(process.execPath)("node:crypto") as typeof Crypto;
}

interface Pem {
  readonly text: string;
  /** The path or option name, for error messages. */
  readonly source: string;
}

function readPem(tls: TlsOptions, option: "ca" | "cert" | "key"): Pem | undefined {
  const text = tls[option];
  const path = tls[`${option}File`];
  if (path === undefined) return text === undefined ? undefined : { text, source: `tls.${option}` };
  if (text !== undefined) throw new TlsConfigError(`set only one of ${option} and ${option}File`);
  try {
    return { text: readFileSync(path, "utf8"), source: path };
  } catch (cause) {
    const { errno, message } = cause as NodeJS.ErrnoException;
    const reason = getSystemErrorMap().get(errno ?? 0)?.[1] ?? message;
    throw new TlsConfigError(`open ${path}: ${reason}`, { cause });
  }
}

function parsePem<T>(
  { text, source }: Pem,
  kind: "certificate" | "key",
  parse: (text: string) => T,
): T {
  try {
    return parse(text);
  } catch (cause) {
    const problem = text.includes("-----BEGIN ") ? "parse" : "find any PEM data in";
    const expected = kind === "key" ? "an unencrypted PEM private key" : "a PEM certificate";
    const message = `tls: failed to ${problem} ${kind} input: ${source} must contain ${expected}`;
    throw new TlsConfigError(message, { cause });
  }
}

function parseCertificate(pem: Pem): Crypto.X509Certificate {
  return parsePem(pem, "certificate", (text) => new (nodeCrypto().X509Certificate)(text));
}

/**
 * Reads and validates the certificates that `tls` names, and returns them as PEM texts.
 * @throws TlsConfigError, whose message begins like Go's where Go has one.
 */
export function loadCertificates(
  tls: TlsOptions,
): Record<"ca" | "cert" | "key", string | undefined> {
  const [cert, key, ca] = [readPem(tls, "cert"), readPem(tls, "key"), readPem(tls, "ca")];
  if (cert === undefined || key === undefined) {
    const source = (cert ?? key)?.source;
    if (source !== undefined) {
      throw new TlsConfigError(`tls: set both a certificate and its key, not only ${source}`);
    }
  } else if (
    !parseCertificate(cert).checkPrivateKey(parsePem(key, "key", nodeCrypto().createPrivateKey))
  ) {
    const detail = `${key.source} is not the key of ${cert.source}`;
    throw new TlsConfigError(`tls: private key does not match public key: ${detail}`);
  }
  // Node silently ignores a CA that it cannot parse.
  if (ca !== undefined) parseCertificate(ca);
  return { ca: ca?.text, cert: cert?.text, key: key?.text };
}

/** By etcd's convention, a unix socket that is named `host:port` stands for that host. */
function hostOf(target: Target): string {
  if (target.kind === "tcp") return target.host;
  return /([^/]+):\d+$/.exec(target.path)?.[1] ?? "localhost";
}

/**
 * The TLS options for one connection. Files are read each time, so that a reconnect picks up
 * rotated certificates. @throws TlsConfigError
 */
export function tlsConnectOptions(target: Target, tls: TlsOptions): Tls.ConnectionOptions {
  // SNI allows neither IP addresses nor the trailing dot of SRV targets (RFC 6066 §3).
  const name = (tls.serverName ?? hostOf(target)).replace(/\.$/, "");
  return {
    ...loadCertificates(tls),
    ALPNProtocols: ["h2"],
    servername: isIP(name) === 0 ? name : "",
    checkServerIdentity: (_host, certificate) => nodeTls().checkServerIdentity(name, certificate),
    rejectUnauthorized: tls.insecureSkipVerify !== true,
  };
}

/** Remedies by Node's error code. The first match applies. */
const REMEDIES: readonly (readonly [code: RegExp, remedy: string])[] = [
  [/ALERT_.*(CERTIFICATE|UNKNOWN_CA)/, "the server needs a valid client certificate from its CA"],
  [/SELF_SIGNED|^UNABLE_TO_/, "configure the CA that signed the server's certificate"],
  [/ALTNAME/, "connect by a name that the server's certificate lists"],
  [/^CERT_(HAS_EXPIRED|NOT_YET_VALID)/, "renew the server's certificate, or check the clock"],
  [/WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG/, "the endpoint does not use TLS; try http://"],
];

/** Describes a socket error in one line, with a remedy for common TLS failures. */
export function socketErrorText(error: Error & { code?: string; reason?: string }): string {
  const remedy = REMEDIES.find(([code]) => code.test(error.code ?? ""))?.[1];
  // If all addresses of a host fail, Node's AggregateError has only a code.
  const text = error.reason || error.message || String(error.code);
  return remedy === undefined ? text : `tls: ${text} (${remedy})`;
}
