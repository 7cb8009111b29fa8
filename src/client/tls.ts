// Loads and validates the client's certificates, and opens verified TLS connections.
import { existsSync, readFileSync } from "node:fs";
import type { ClientRequestArgs } from "node:http";
import { isIP, type LookupFunction } from "node:net";
import type * as Tls from "node:tls";
import { getSystemErrorMap } from "node:util";
import { withoutZone } from "../base/ip.ts";
import type { Certificate } from "../x509/certificate.ts";
import { dialTls } from "../x509/handshake/dial.ts";
import { hostError } from "../x509/names.ts";
import {
  certificatesPem,
  ECDSA_USAGE_REMEDY,
  hasOpenSsl,
  nodeTls,
  privateKeyPem,
  secureOptions,
  SECURITY_LEVEL,
  systemCertificates,
} from "../x509/openssl.ts";
import {
  parseOwnChain,
  parsePrivateKey,
  parseRoots,
  pemBlocks,
  usableCertificates,
} from "../x509/pem.ts";
import { readSentChain } from "../x509/sent-chain.ts";
import { chainError } from "../x509/verify.ts";
import type { Target, TlsOptions } from "./platform.ts";
import { wallMs } from "../base/node/real-time.ts";

/** A certificate, key or CA cannot be used. The message names the file or option. */
export class TlsConfigError extends Error {
  override readonly name = "TlsConfigError";
}

const HTTPS_PORT = 443;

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
    const { message: reason } = cause as Error;
    const detail = reason.startsWith("x509: ") ? ` (${reason})` : "";
    throw new TlsConfigError(message + detail, { cause });
  }
}

interface KeyPair {
  readonly cert: string;
  readonly key: string;
  /** Empty if the certificate has none. */
  readonly commonName: string;
}

function readKeyPair(tls: TlsOptions): KeyPair | undefined {
  const cert = readPem(tls, "cert");
  const key = readPem(tls, "key");
  if (cert === undefined || key === undefined) {
    const source = (cert ?? key)?.source;
    if (source === undefined) return undefined;
    throw new TlsConfigError(`tls: set both a certificate and its key, not only ${source}`);
  }
  const chain = parsePem(cert, "certificate", parseOwnChain);
  const privateKey = parsePem(key, "key", parsePrivateKey);
  if (!chain[0]!.x509.checkPrivateKey(privateKey)) {
    const detail = `${key.source} is not the key of ${cert.source}`;
    throw new TlsConfigError(`tls: private key does not match public key: ${detail}`);
  }
  const { commonName } = chain[0]!;
  return { cert: certificatesPem(chain), key: privateKeyPem(privateKey), commonName };
}

function readRoots(tls: TlsOptions): Certificate[] | undefined {
  const ca = readPem(tls, "ca");
  return ca && parsePem(ca, "certificate", parseRoots);
}

/**
 * Reads and validates the certificates that `tls` names, and returns them as PEM texts.
 * @throws TlsConfigError. If Go has an error for the same problem, the message begins with Go's
 * text.
 */
export function loadCertificates(
  tls: TlsOptions,
): Record<"ca" | "cert" | "key", string | undefined> {
  const pair = readKeyPair(tls);
  const roots = readRoots(tls);
  // Node would take an empty text to mean its default CAs.
  return { ca: roots && `${certificatesPem(roots)}\n`, cert: pair?.cert, key: pair?.key };
}

/** By etcd's convention, a unix socket that is named `host:port` stands for that host. */
function hostOf(target: Target): string {
  if (target.kind === "tcp") return target.host;
  return /([^/]+):\d+$/.exec(target.path)?.[1] ?? "localhost";
}

function defaultBundles(): readonly string[] {
  const { getCACertificates, rootCertificates } = nodeTls();
  // Before 22.15, Node can list neither the system's CAs nor the extra ones.
  if (getCACertificates === undefined) {
    const extra = process.env["NODE_EXTRA_CA_CERTS"] ?? "";
    return [...rootCertificates, existsSync(extra) ? readFileSync(extra, "utf8") : ""];
  }
  const system = systemCertificates();
  const isChosen = Boolean(process.env["SSL_CERT_FILE"] || process.env["SSL_CERT_DIR"]);
  return [...system, ...getCACertificates(system.length > 0 || isChosen ? "extra" : "default")];
}

/** The default CAs that can matter for `sent`. Parsing all of them would delay each connection. */
function defaultRoots(sent: readonly Certificate[]): Certificate[] {
  return usableCertificates(
    defaultBundles()
      .flatMap(pemBlocks)
      .filter(({ der }) => sent.some(({ issuer }) => der.includes(issuer))),
  );
}

function serverError(socket: Tls.TLSSocket, name: string, given?: Certificate[]): string | null {
  try {
    const sent = readSentChain(socket);
    const roots = given ?? defaultRoots(sent);
    const error = chainError(sent, { roots, usage: "serverAuth", nowMs: wallMs() });
    return error ?? hostError(sent[0]!.altNames, name);
  } catch (error) {
    return `tls: failed to parse certificate from server: ${(error as Error).message}`;
  }
}

/**
 * Opens a TLS connection, and verifies the server by Go's rules. Files are read each time, so that
 * a reconnect picks up rotated certificates. @throws TlsConfigError
 *
 * Invariant: if the server is not trusted, the socket is destroyed before any data is sent or read.
 * Listeners of "secureConnect" are still called, and must check `destroyed`.
 */
export function connectVerified(
  target: Target,
  tls: TlsOptions,
  protocol: "h2" | "http/1.1" | null,
  lookup?: LookupFunction,
  tunnel?: Tls.ConnectionOptions["socket"],
): Tls.TLSSocket & { readonly commonName: string | undefined } {
  const name = withoutZone(tls.serverName ?? hostOf(target));
  const roots = readRoots(tls);
  const pair = readKeyPair(tls);
  const socket = dialTls({
    ...(target.kind === "unix" ? { path: target.path } : { host: target.host, port: target.port }),
    ...(pair && { cert: pair.cert, key: pair.key }),
    lookup,
    socket: tunnel,
    ...(protocol && { ALPNProtocols: [protocol] }),
    // SNI allows neither IP addresses nor the trailing dot of SRV targets (RFC 6066 §3).
    servername: isIP(name) === 0 ? name.replace(/\.$/, "") : "",
    ciphers: nodeTls().DEFAULT_CIPHERS + (hasOpenSsl() ? `:${SECURITY_LEVEL}` : ""),
    secureOptions: secureOptions(),
    ca: [],
  });
  socket.once("secureConnect", () => {
    // BoringSSL has no option for this.
    if (!hasOpenSsl()) socket.disableRenegotiation();
    const error = tls.insecureSkipVerify === true ? null : serverError(socket, name, roots);
    if (error !== null) socket.destroy(new Error(error));
  });
  return Object.assign(socket, { commonName: pair?.commonName });
}

/** The options that make a request of `node:https` use `connectVerified`. Spread them last. */
export function httpsOptions(tls: TlsOptions): ClientRequestArgs {
  return {
    // Node would ignore `createConnection` if there were an agent.
    agent: undefined,
    defaultPort: HTTPS_PORT,
    createConnection: ({ socketPath, host, port, timeout = 0 }) => {
      const target: Target = socketPath
        ? { kind: "unix", path: socketPath }
        : { kind: "tcp", host: host!, port: Number(port) };
      return connectVerified(target, tls, "http/1.1").setTimeout(timeout);
    },
  };
}

/** Remedies by the code or text of an error. The first match applies. */
const REMEDIES: readonly (readonly [cause: RegExp, remedy: string])[] = [
  [/ALERT_.*(CERTIFICATE|UNKNOWN_CA)/, "the server needs a valid client certificate from its CA"],
  [/unknown authority$/, "configure the CA that signed the server's certificate"],
  [/is valid for|SANs$/, "connect by a name that the server's certificate lists"],
  [/has expired/, "renew the server's certificate, or check the clock"],
  [/ecc cert not for signing/, ECDSA_USAGE_REMEDY],
  [/WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG/, "the endpoint does not use TLS; try http://"],
  [/before secure TLS connection/, "if the endpoint does not use TLS, try http://"],
];

/** Describes a socket error in one line, with a remedy for common TLS failures. */
export function socketErrorText(error: Error & { code?: string; reason?: string }): string {
  const remedy = REMEDIES.find(([cause]) => cause.test(`${error.code} ${error.message}`))?.[1];
  // If all addresses of a host fail, Node's AggregateError has only a code.
  const text = error.reason || error.message || String(error.code);
  if (text.startsWith("getaddrinfo ")) return `${text} (DNS cannot resolve the host name)`;
  if (error.code === "ECONNREFUSED") return `${text} (connection refused)`;
  return remedy === undefined ? text : `tls: ${text.replace(/^tls: /, "")} (${remedy})`;
}
