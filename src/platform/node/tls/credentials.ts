import { constants } from "node:crypto";
import { createSecureContext, type SecureContext, type TLSSocket } from "node:tls";
import type { Certificate } from "../../../x509/certificate.ts";
import {
  certificatesPem,
  secureOptions,
  SECURITY_LEVEL,
  systemCertificates,
} from "../../../x509/openssl.ts";
import { pemBlocks, usableCertificates } from "../../../x509/pem.ts";
import type { Logger } from "../../logger.ts";
import { CIPHER_SUITES, type TlsEndpointOptions, TlsFileError } from "../../tls.ts";
import { standInFor } from "./announced-names.ts";
import {
  checkComplete,
  type FileName,
  type KeyPair,
  parseAuthorities,
  parseKeyPair,
  parseRevocations,
  readTlsFile,
  type TlsFile,
} from "./files.ts";

const VERSIONS = { "TLS1.2": "TLSv1.2", "TLS1.3": "TLSv1.3" } as const;
const TLS13_SUITES = "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256";
/** Go's defaults for TLS 1.2: forward secrecy, and no CBC with SHA-256. */
const DEFAULT_SUITES = /^TLS_ECDHE_(?!.*CBC_SHA256)/u;

/**
 * A resumed session would skip certificate verification, so tickets are off; Node has no session
 * cache.
 */
const SECURE_OPTIONS =
  secureOptions() + constants.SSL_OP_NO_TICKET + constants.SSL_OP_CIPHER_SERVER_PREFERENCE;

/** The contents of TLS files in base64, by the flags that name them. */
export type FileContents = Readonly<Record<string, string>>;

/** Returns the content of a file. @throws TlsFileError */
export type ReadFile = (name: FileName) => TlsFile;

/** Reads from `contents` in place of the disk. */
export function readerOf(contents: FileContents): ReadFile {
  return ({ flag, path }) => ({ flag, path, bytes: Buffer.from(contents[flag]!, "base64") });
}

/** Stands in for a CRL that cannot be used, also in other threads. It revokes every certificate. */
const REVOKE_ALL = Buffer.from("revoke all");

/** The revoked serial numbers, or "all". @throws TlsFileError */
function parseRevoked(file: TlsFile): Set<bigint> | "all" {
  return file.bytes.equals(REVOKE_ALL) ? "all" : parseRevocations(file);
}

function revokedText(serial: bigint): string {
  return `transport: certificate serial ${serial.toString(16)} revoked`;
}

/** The last valid content of files that must change together. */
class Reloadable<T> {
  value: T;
  /** The content from which `value` was parsed. */
  validFiles: readonly TlsFile[];
  readonly #parse: (...files: TlsFile[]) => T;
  /** The content that was last parsed, valid or not. */
  #files: readonly TlsFile[];
  #lastError = "";
  readonly #standIn: Buffer | undefined;

  /** While the files are unusable, `standIn` is their content; without it, the last valid one. */
  constructor(files: readonly TlsFile[], parse: (...files: TlsFile[]) => T, standIn?: Buffer) {
    this.#standIn = standIn;
    this.#parse = parse;
    this.#files = this.validFiles = files;
    this.value = parse(...this.#files);
  }

  /** Returns true if `value` changed. Compares content, because timestamps can miss a change. */
  reload(logger: Logger, onFailure: () => void, read: ReadFile): boolean {
    try {
      const files = this.#files.map(read);
      const isSame = files.every(({ bytes }, at) => bytes.equals(this.#files[at]!.bytes));
      this.#lastError = "";
      if (isSame) return false;
      this.#files = files;
      files.forEach(checkComplete);
      this.value = this.#parse(...files);
      this.validFiles = files;
      logger.log("info", "reloaded TLS files", { files: files.map(({ path }) => path) });
      return true;
    } catch (error) {
      if (!(error instanceof TlsFileError)) throw error;
      if (error.message === this.#lastError) return false;
      this.#lastError = error.message;
      const fields = { error: error.message, remedy: error.remedy };
      const bytes = this.#standIn;
      const outcome = bytes ? "refusing all certificates" : "keeping the previous ones";
      logger.log("warn", `failed to reload TLS files; ${outcome}`, fields);
      onFailure();
      if (bytes === undefined) return false;
      const standIns = this.validFiles.map((file) => ({ ...file, bytes }));
      // A file that was missing may return with its former content.
      if (this.#files === this.validFiles) this.#files = standIns;
      this.validFiles = standIns;
      this.value = this.#parse(...standIns);
      return true;
    }
  }
}

/**
 * The key pairs, CAs and revocations of one role. Each reloads independently, so that a broken key
 * file cannot delay a revocation.
 */
export class Credentials {
  /** As in etcd, a trusted CA alone makes client certificates mandatory. */
  readonly requiresClientCert: boolean;
  readonly #options: TlsEndpointOptions;
  readonly #serverPair: Reloadable<KeyPair> | undefined;
  readonly #clientPair: Reloadable<KeyPair> | undefined;
  readonly #authorities: Reloadable<Certificate[]> | undefined;
  readonly #revoked: Reloadable<Set<bigint> | "all"> | undefined;
  /** The open connections, with the serial numbers of the certificates that each has sent. */
  readonly #connections = new Map<TLSSocket, readonly bigint[]>();
  #systemRoots: readonly Certificate[] | undefined;
  #serverContext: SecureContext | null = null;
  #clientContext: SecureContext | null = null;

  /** @throws TlsFileError */
  constructor(options: TlsEndpointOptions, read: ReadFile = readTlsFile) {
    const prefix = options.role === "peer" ? "--peer-" : "--";
    const name = (flag: string, path = ""): FileName => ({ flag: prefix + flag, path });
    const load = <T>(parse: (...files: TlsFile[]) => T, ...names: FileName[]) =>
      names[0]!.path === "" ? undefined : new Reloadable(names.map(read), parse);
    this.#options = options;
    this.#serverPair = load(
      parseKeyPair,
      name("cert-file", options.certFile),
      name("key-file", options.keyFile),
    );
    this.#clientPair = load(
      parseKeyPair,
      name("client-cert-file", options.clientCertFile),
      name("client-key-file", options.clientKeyFile),
    );
    this.#authorities = load(parseAuthorities, name("trusted-ca-file", options.trustedCaFile));
    const crl = { flag: `--${options.role}-crl-file`, path: options.crlFile ?? "" };
    // A CRL changes only to lock somebody out. As in etcd, nobody gets in while it is unusable.
    this.#revoked =
      crl.path === "" ? undefined : new Reloadable([read(crl)], parseRevoked, REVOKE_ALL);
    this.requiresClientCert = options.clientCertAuth === true || this.#authorities !== undefined;
  }

  /** The files, in groups that change together. */
  fileGroups(): FileName[][] {
    return this.#parts.map((part) => part.validFiles.map(({ flag, path }) => ({ flag, path })));
  }

  /**
   * Takes new contents for one of `fileGroups`, or else for all. Returns true if anything changed.
   * Invalid files are logged.
   */
  reload(logger: Logger, onFailure: () => void, read: ReadFile, group?: number): boolean {
    const parts = group === undefined ? this.#parts : [this.#parts[group]!];
    if (!parts.map((part) => part.reload(logger, onFailure, read)).includes(true)) return false;
    this.#serverContext = null;
    this.#clientContext = null;
    this.#closeRevoked();
    return true;
  }

  /** Closes `stream` as soon as a reloaded CRL lists one of the certificates that it has sent. */
  closeOnRevocation(stream: TLSSocket, sent: readonly Certificate[]): void {
    if (this.#revoked === undefined) return;
    const serials = sent.map(({ serial }) => serial);
    this.#connections.set(stream, serials);
    stream.once("close", () => this.#connections.delete(stream));
  }

  #closeRevoked(): void {
    const revoked = this.#revoked?.value;
    // A CRL that is missing or half written must not disconnect every client and peer.
    if (revoked === undefined || revoked === "all") return;
    for (const [stream, serials] of this.#connections) {
      const serial = serials.find((each) => revoked.has(each));
      if (serial !== undefined) stream.destroy(new Error(revokedText(serial)));
    }
  }

  /** The contents that are in use, from which another thread can make the same credentials. */
  validFiles(): FileContents {
    const files = this.#parts.flatMap((part) => part.validFiles);
    return Object.fromEntries(files.map(({ flag, bytes }) => [flag, bytes.toString("base64")]));
  }

  get #parts(): Reloadable<unknown>[] {
    const parts = [this.#serverPair, this.#clientPair, this.#authorities, this.#revoked];
    return parts.filter((part) => part !== undefined);
  }

  /** The context for accepted connections. */
  get serverContext(): SecureContext {
    return (this.#serverContext ??= this.#context(
      this.#serverPair?.value,
      this.#authorities?.value ?? [],
    ));
  }

  /** The context for dialled connections. */
  get clientContext(): SecureContext {
    const pair = (this.#clientPair ?? this.#serverPair)?.value;
    return (this.#clientContext ??= this.#context(pair, []));
  }

  /** The trust anchors: those of the CA file, even if it has none, or else the system's. */
  get roots(): readonly Certificate[] {
    if (this.#authorities !== undefined) return this.#authorities.value;
    return (this.#systemRoots ??= usableCertificates(systemCertificates().flatMap(pemBlocks)));
  }

  /** The error if one of the certificates that the remote side sent is revoked, or null. */
  revocationError(sent: readonly Certificate[]): string | null {
    const serials = this.#revoked?.value;
    if (serials === "all") return `the CRL file ${this.#options.crlFile} cannot be used`;
    const revoked = sent.find(({ serial }) => serials?.has(serial));
    return revoked ? revokedText(revoked.serial) : null;
  }

  /** The certificates in use, by the path of their file. */
  *certificates(): Generator<[path: string, certificates: readonly Certificate[]]> {
    const { certFile, clientCertFile, trustedCaFile } = this.#options;
    if (this.#serverPair) yield [certFile!, this.#serverPair.value.chain];
    if (this.#clientPair) yield [clientCertFile!, this.#clientPair.value.chain];
    if (this.#authorities) yield [trustedCaFile!, this.#authorities.value];
  }

  #context(pair: KeyPair | undefined, announced: readonly Certificate[]): SecureContext {
    const { cipherSuites, minVersion, maxVersion, role } = this.#options;
    // As in Go, the order of preference is ours and not that of the flag.
    const suites = Object.keys(CIPHER_SUITES)
      .filter((name) =>
        cipherSuites.length > 0 ? cipherSuites.includes(name) : DEFAULT_SUITES.test(name),
      )
      .flatMap((name) => CIPHER_SUITES[name] ?? []);
    return createSecureContext({
      cert: pair && certificatesPem(pair.chain),
      key: pair?.key,
      ca: announced.map(standInFor),
      // OpenSSL takes a security level only together with a TLS 1.2 suite, even an unused one.
      ciphers: [TLS13_SUITES, suites.join(":") || "ECDHE+AESGCM", SECURITY_LEVEL].join(":"),
      minVersion: VERSIONS[suites.length > 0 ? minVersion : "TLS1.3"],
      maxVersion: VERSIONS[maxVersion],
      secureOptions: SECURE_OPTIONS,
      sessionIdContext: role,
    });
  }
}
