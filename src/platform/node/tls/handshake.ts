// One TLS handshake, as server or client. OpenSSL proves that the remote side has the key of its
// certificate. Whether that certificate is trusted is decided here, after the handshake.
// Invariant: no application data is read or written before every check has passed.

import { isIP, type Socket } from "node:net";
import { createSecureContext, TLSSocket } from "node:tls";
import { withoutZone } from "../../../base/ip.ts";
import type { Certificate } from "../../../x509/certificate.ts";
import { dialTls } from "../../../x509/handshake/dial.ts";
import { canMeterHandshake, missingHandleMembers } from "../../../x509/handshake/handle.ts";
import {
  HANDSHAKE_BYTES_MAX,
  meterHandshake,
  type TakeTurn,
  tooLargeError,
} from "../../../x509/handshake/metered-input.ts";
import type { RecordFlood, RecordMeter } from "../../../x509/handshake/record-meter.ts";
import { nameText } from "../../../x509/name-text.ts";
import { hostError, ipText } from "../../../x509/names.ts";
import { readSentChain } from "../../../x509/sent-chain.ts";
import { chainError, type Trust } from "../../../x509/verify.ts";
import type { Clock, TimerHandle } from "../../clock.ts";
import type { LogFields } from "../../logger.ts";
import type { TlsUse } from "../../network.ts";
import type { TlsEndpointOptions } from "../../tls.ts";
import type { NodeSocket, SystemSocket } from "../network.ts";
import type { Credentials } from "./credentials.ts";
import { EOF, errorText, NO_CERTIFICATE, NOT_TLS, TIMED_OUT } from "./failures.ts";
import { allowListError, remoteAddressError } from "./names.ts";
import { SecureSocket } from "./socket.ts";

/** The time from the TCP connection to the end of all checks, as in etcd, without the queues. */
export const HANDSHAKE_TIMEOUT_MS = 10_000;
/** The longest wait of a ClientHello for its start. By then, a gRPC client has given up. */
export const QUEUE_WAIT_MS_MAX = 20_000;

/** An unverified certificate can carry 100 KB of names, which must not reach the log. */
const LOGGED_NAMES_MAX = 16;
const NAME_LENGTH_MAX = 253;

/** The first byte of a ClientHello (RFC 8446 §5.1). No HTTP request begins with it. */
const HANDSHAKE_RECORD = 22;
/** An unencrypted record with the fatal alert bad_certificate (RFC 8446 §6). */
const BAD_CERTIFICATE_ALERT = Uint8Array.of(21, 3, 3, 0, 2, 2, 42);
/** A paused stream must stop reading at once. `SecureSocket` has its own limit for writes. */
const STREAM_OPTIONS: object = { highWaterMark: 1 };

/** What Node's own TLS server uses of a socket, and the types leave out. */
interface Untyped {
  /** Makes the socket emit the errors that follow the handshake. */
  _releaseControl(): void;
}

/** The private members of a TLS socket that handshakes need and this runtime lacks. */
export function missingSocketMembers(): string[] {
  // Without a connection to wrap, the socket has a handle of its own, as in `tls.connect`.
  const none = undefined as unknown as Socket;
  const stream = new TLSSocket(none, { secureContext: createSecureContext({ ca: [] }) });
  const missing = missingHandleMembers(stream);
  stream.destroy();
  const canRelease = typeof (stream as unknown as Untyped)._releaseControl === "function";
  return canRelease ? missing : [...missing, "_releaseControl"];
}

/** What the handshakes of one endpoint share. */
export interface HandshakeContext {
  readonly clock: Clock;
  readonly options: TlsEndpointOptions;
  readonly credentials: Credentials;
  /** Called when an established connection is slowed or closed for the records that it sends. */
  readonly onFlood: (remoteAddress: string, flood: RecordFlood) => void;
}

/** Owns a connection until it calls `done`, once: with the socket, or with why it was closed. */
export class Handshake {
  /** The remote IP address; "@" on a unix socket. */
  readonly host: string;
  readonly #context: HandshakeContext;
  readonly #raw: NodeSocket;
  #timer: TimerHandle;
  /** When the connection was made, monotonic ms. */
  readonly #beganMs: number;
  /** The part of `HANDSHAKE_TIMEOUT_MS` that was left when the last wait began. */
  #leftMs = HANDSHAKE_TIMEOUT_MS;
  /** When that part began to run out again, monotonic ms. */
  #resumedMs: number;
  #done: ((result: SystemSocket | string) => void) | null;
  #stream: TLSSocket | undefined;
  #hello: Buffer | undefined;
  #certificate: Certificate | undefined;

  constructor(
    context: HandshakeContext,
    raw: NodeSocket,
    done: (result: SystemSocket | string) => void,
  ) {
    this.#context = context;
    this.#raw = raw;
    this.#done = done;
    // A dual-stack listener reports IPv4 clients in IPv6 notation.
    this.host = raw.stream.remoteAddress?.replace(/^::ffff:(?=.*\.)/u, "") ?? "@";
    this.#beganMs = this.#resumedMs = context.clock.monotonicMs();
    this.#timer = context.clock.startTimer(HANDSHAKE_TIMEOUT_MS, () => this.fail(TIMED_OUT));
    raw.stream.on("end", () => this.fail(EOF)).on("close", () => this.fail(EOF));
  }

  /** Waits for the client's first bytes, so that a silent connection costs no TLS state. */
  awaitHello(use: TlsUse, arrived: () => void): void {
    this.#raw.peek((chunk) => {
      if (chunk[0] === HANDSHAKE_RECORD) {
        // Checked before the wait, because this bounds the memory of a waiting connection.
        if (chunk.length >= HANDSHAKE_BYTES_MAX.client) return this.fail(tooLargeError("client"));
        this.#hello = Buffer.from(chunk);
        this.#raw.stream.pause().unshift(this.#hello);
        this.#suspendDeadline();
        arrived();
      } else if (use.allowsPlaintext) this.#finish(this.#raw);
      else this.fail(NOT_TLS);
    });
  }

  /** Runs the server's side, after `awaitHello`. `records` meters the established connection. */
  serve(use: TlsUse, takeTurn: TakeTurn, records: RecordMeter): void {
    if (this.#raw.stream.destroyed) return this.fail(EOF);
    this.#resumeDeadline();
    const { serverContext, requiresClientCert } = this.#context.credentials;
    const stream = new TLSSocket(this.#raw.stream, {
      ...STREAM_OPTIONS,
      isServer: true,
      secureContext: serverContext,
      requestCert: requiresClientCert,
      rejectUnauthorized: requiresClientCert,
      ALPNProtocols: use.offersHttp2 ? ["h2", "http/1.1"] : ["http/1.1"],
    });
    (stream as unknown as Untyped)._releaseControl();
    this.#adopt(stream).once("secure", () => {
      records.add(stream, { remote: "client", host: this.host, onFlood: this.#onFlood });
      const error = requiresClientCert ? this.#verify(stream, "clientAuth") : null;
      if (error !== null) this.#reject(error, stream.getProtocol() === "TLSv1.2");
      else
        void this.#checkAddress(use).then((wrong) =>
          wrong === null ? this.#establish(stream) : this.fail(wrong),
        );
    });
    // On Windows the handshake is not metered, and `warnOfSystem` has said so.
    if (!canMeterHandshake(stream)) return;
    const fail = (error: Error): void => this.fail(errorText(error));
    meterHandshake(stream, {
      remote: "client",
      hello: this.#hello!,
      isAnonymous: !requiresClientCert,
      takeTurn: (work) => {
        this.#suspendDeadline();
        takeTurn(() => {
          this.#resumeDeadline();
          work();
        });
      },
      fail,
    });
  }

  /** Runs the client's side. */
  dial(serverName: string): void {
    if (this.#raw.stream.destroyed) return this.fail(EOF);
    const { credentials, options } = this.#context;
    const stream = dialTls(
      {
        ...STREAM_OPTIONS,
        socket: this.#raw.stream,
        secureContext: credentials.clientContext,
        servername: isIP(serverName) === 0 ? serverName : "",
      },
      this.#onFlood,
    );
    this.#adopt(stream).once("secureConnect", () => {
      const error = options.selfSigned
        ? null
        : (this.#verify(stream, "serverAuth") ??
          hostError(this.#certificate!.altNames, withoutZone(serverName)));
      if (error !== null) this.#reject(error, stream.getProtocol() === "TLSv1.3");
      else this.#establish(stream);
    });
  }

  /** Closes the connection, unless the handshake has ended. */
  fail(reason: string): void {
    if (this.#done === null) return;
    // Invariant: inside a callback of OpenSSL, the TLS stream is destroyed before the raw socket.
    // In the other order Node frees OpenSSL's state while it is in use, and the process crashes.
    this.#stream?.destroy();
    this.#raw.destroy();
    this.#finish(reason);
  }

  /** What is known about the remote side, with etcd's field names. */
  logFields(): LogFields {
    const names = this.#certificate?.altNames;
    return {
      "remote-addr": this.#raw.remoteAddress,
      "server-name": this.#stream?.servername || "",
      "ip-addresses": names?.ips.slice(0, LOGGED_NAMES_MAX).map(ipText),
      "dns-names": names?.dns
        .slice(0, LOGGED_NAMES_MAX)
        .map((name) => name.slice(0, NAME_LENGTH_MAX)),
    };
  }

  /** The time that a client waits for this server does not count against it. */
  #suspendDeadline(): void {
    this.#leftMs -= Math.floor(this.#context.clock.monotonicMs() - this.#resumedMs);
    this.#failAfter(QUEUE_WAIT_MS_MAX);
  }

  #resumeDeadline(): void {
    this.#resumedMs = this.#context.clock.monotonicMs();
    this.#failAfter(this.#leftMs);
  }

  /** However often a handshake waits, it ends within the sum of both limits. */
  #failAfter(wantedMs: number): void {
    if (this.#done === null) return;
    const { clock } = this.#context;
    const endMs = this.#beganMs + HANDSHAKE_TIMEOUT_MS + QUEUE_WAIT_MS_MAX;
    const delayMs = Math.max(0, Math.min(wantedMs, Math.ceil(endMs - clock.monotonicMs())));
    clock.cancelTimer(this.#timer);
    this.#timer = clock.startTimer(delayMs, () => this.fail(TIMED_OUT));
  }

  readonly #onFlood = (flood: RecordFlood): void =>
    this.#context.onFlood(this.#raw.remoteAddress, flood);

  #adopt(stream: TLSSocket): TLSSocket {
    this.#stream = stream;
    return stream
      .on("error", (error: Error) => this.fail(errorText(error)))
      .on("end", () => this.fail(EOF));
  }

  /** The checks that both sides make. Returns the error, or null. */
  #verify(stream: TLSSocket, usage: Trust["usage"]): string | null {
    const { clock, credentials, options } = this.#context;
    if (stream.destroyed) return stream.errored === null ? EOF : errorText(stream.errored);
    try {
      const sent = readSentChain(stream);
      this.#certificate = sent[0];
      if (this.#certificate === undefined) return NO_CERTIFICATE;
      credentials.closeOnRevocation(stream, sent);
      return (
        chainError(sent, { roots: credentials.roots, usage, nowMs: clock.wallMs() }) ??
        allowListError(this.#certificate, options) ??
        credentials.revocationError(sent)
      );
    } catch (error) {
      return `tls: failed to parse certificate: ${(error as Error).message}`;
    }
  }

  async #checkAddress(use: TlsUse): Promise<string | null> {
    const isChecked = use.checksRemoteAddress && !this.#context.options.skipClientSanVerification;
    if (!isChecked || this.#certificate === undefined) return null;
    return await remoteAddressError(this.#certificate, this.host).catch(errorText);
  }

  /**
   * Node cannot send an alert. But a TLS 1.2 server and a TLS 1.3 client have sent nothing
   * encrypted yet (`canAlert`), so an unencrypted alert can tell the remote side the reason.
   */
  #reject(reason: string, canAlert: boolean): void {
    // A failed `write` would destroy the raw socket first; see `fail`.
    if (canAlert)
      this.#raw.stream._write(BAD_CERTIFICATE_ALERT, "buffer" as BufferEncoding, () => {});
    this.fail(reason);
  }

  /** Deferred, because Node reports the end of a handshake from inside OpenSSL. */
  #establish(stream: TLSSocket): void {
    this.#context.clock.defer(() => {
      if (stream.destroyed) return this.fail(EOF);
      const identity = this.#context.options.clientCertAuth ? this.#certificate : undefined;
      const commonName = identity?.commonName ?? null;
      const subject =
        this.#context.options.reportsSubject && identity && nameText(identity.subject);
      const session = subject ? { commonName, subject } : { commonName };
      this.#finish(new SecureSocket(stream, this.#raw, session));
    });
  }

  #finish(result: SystemSocket | string): void {
    const done = this.#done;
    this.#done = null;
    this.#context.clock.cancelTimer(this.#timer);
    done?.(result);
    this.#certificate = this.#hello = undefined;
  }
}
