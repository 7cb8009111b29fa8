import { existsSync } from "node:fs";
import { hostOf } from "../../../base/address.ts";
import type { RecordFlood } from "../../../x509/handshake/record-meter.ts";
import type { TimerHandle } from "../../clock.ts";
import { LogThrottle } from "../../log-throttle.ts";
import type { LogFields } from "../../logger.ts";
import type { Counter, Gauge, Labelled } from "../../metrics.ts";
import type { ByteSocket, TlsUse } from "../../network.ts";
import type { Platform } from "../../platform.ts";
import {
  type OnTlsLimit,
  type TlsEndpoint,
  type TlsEndpointOptions,
  TlsFileError,
} from "../../tls.ts";
import { Credentials, type ReadFile } from "./credentials.ts";
import { EOF, HANDSHAKE_LIMITS } from "./failures.ts";
import { FileReloader, TlsFileReads } from "./file-reloader.ts";
import { PEM_REMEDY } from "./files.ts";
import { type HandshakeContext, missingSocketMembers } from "./handshake.ts";
import {
  type HandshakeFailure,
  type Handshaker,
  LocalHandshaker,
  type NewHandshaker,
  type Reload,
} from "./handshaker.ts";

const DAY_MS = 86_400_000;
/** A failure is logged once per host in this time. A misconfigured peer redials every 100 ms. */
const FAILURE_LOG_PERIOD_MS = 10_000;
/** Every handshake reloads the files. Polling keeps metrics and warnings current without any. */
const POLL_MS = 10_000;
/** Expiry warnings begin this early, which leaves time for a manual renewal. */
const EXPIRY_WARNING_MS = 30 * DAY_MS;
/** A short-lived certificate warns only in this last part of its life, after renewal was due. */
const EXPIRY_WARNING_SHARE = 0.2;

interface Services extends Pick<Platform, "clock" | "logger" | "metrics"> {
  /** By default, handshakes run in the current thread. */
  readonly newHandshaker?: NewHandshaker | undefined;
}

interface TlsMetrics {
  readonly expiry: Labelled<Gauge>;
  readonly rejections: Labelled<Counter>;
  readonly reloadFailures: Labelled<Counter>;
  readonly floods: Labelled<Counter>;
}

/** Opens the TLS endpoints of one member, which share their metrics. */
export class NodeTls {
  /** The endpoints reload their files through this. */
  readonly fileReads = new TlsFileReads();
  readonly #services: Services;
  readonly #metrics: TlsMetrics;

  constructor(services: Services) {
    const { metrics } = services;
    this.#services = services;
    this.#metrics = {
      expiry: metrics.gauges({
        name: "skein_tls_certificate_expiry_timestamp_seconds",
        help: "Unix time of the earliest expiry among the certificates loaded from a file.",
        labels: ["endpoint", "file"],
      }),
      rejections: metrics.counters({
        name: "skein_tls_rejected_connections_total",
        help: "Incoming connections that failed the TLS handshake or a certificate check.",
        labels: ["endpoint"],
      }),
      reloadFailures: metrics.counters({
        name: "skein_tls_reload_failures_total",
        help: "Changes of TLS files that were ignored as invalid, and reads of them that hung.",
        labels: ["endpoint"],
      }),
      floods: metrics.counters({
        name: "skein_tls_record_floods_total",
        help: "Connections that were slowed or closed for TLS records with little or no data.",
        labels: ["endpoint", "action"],
      }),
    };
  }

  /** Loads the files, after generating them for auto-TLS. @throws TlsFileError by rejection. */
  async open(options: TlsEndpointOptions, onLimit?: OnTlsLimit): Promise<TlsEndpoint> {
    const missing = missingSocketMembers().join(", ");
    if (missing !== "") {
      throw new TlsFileError(
        `cannot use TLS on Node ${process.versions.node}, whose TLS sockets have no ${missing}`,
        "Run Skein on Node 26, or use the single executable, which contains its own Node.",
      );
    }
    const { selfSigned, certFile = "", keyFile = "" } = options;
    if (selfSigned !== undefined && !(existsSync(certFile) && existsSync(keyFile))) {
      const { issueCertificate, saveCertificate } = await import("./generate.ts");
      const days = 365 * selfSigned.validityYears;
      const issued = await issueCertificate({ hosts: selfSigned.hosts, days, isAuthority: true });
      try {
        saveCertificate(issued, certFile, keyFile);
      } catch (error) {
        const message = `cannot create ${certFile}: ${(error as Error).message}`;
        throw new TlsFileError(message, "Make the data directory writable for the server's user.");
      }
      this.#services.logger.log("info", "created cert file", { path: certFile });
    }
    return new Endpoint(options, this.#services, this.#metrics, this.fileReads, onLimit);
  }
}

class Endpoint implements TlsEndpoint {
  readonly #context: HandshakeContext;
  readonly #logger: Services["logger"];
  readonly #expiry: Labelled<Gauge>;
  readonly #rejections: Counter;
  readonly #reloadFailures: Counter;
  readonly #floods: Labelled<Counter>;
  readonly #failureThrottle = new LogThrottle(FAILURE_LOG_PERIOD_MS);
  readonly #onLimit: OnTlsLimit | undefined;
  readonly #reloaders: readonly FileReloader[];
  readonly #handshaker: Handshaker;
  readonly #fileThrottle = new LogThrottle(DAY_MS);
  #timer: TimerHandle;
  #isClosed = false;

  constructor(
    options: TlsEndpointOptions,
    services: Services,
    metrics: TlsMetrics,
    reads: TlsFileReads,
    onLimit: OnTlsLimit | undefined,
  ) {
    const { clock, logger, newHandshaker } = services;
    const credentials = new Credentials(options);
    this.#context = { clock, options, credentials, onFlood: this.#onFlood };
    this.#logger = logger;
    this.#expiry = metrics.expiry;
    this.#rejections = metrics.rejections.with(options.role);
    this.#reloadFailures = metrics.reloadFailures.with(options.role);
    this.#onLimit = onLimit;
    this.#floods = metrics.floods;
    const onHung = (): void => this.#reloadFailures.add(1);
    this.#reloaders = credentials.fileGroups().map((files, group) => {
      const onRead = (read: ReadFile): void => this.#useFiles(read, group);
      return new FileReloader({ clock, logger, reads, files, onRead, onHung });
    });
    const reload = this.#reload;
    this.#handshaker =
      newHandshaker?.(this.#context, reload) ?? new LocalHandshaker(this.#context, reload);
    this.#timer = clock.startTimer(POLL_MS, this.#poll);
    this.#reportExpiry();
  }

  accept(socket: ByteSocket, use: TlsUse, secured: (socket: ByteSocket) => void): void {
    if (this.#isClosed) return socket.destroy();
    this.#handshaker.accept(socket, use, (result) => {
      if ("error" in result) this.#rejected(socket.remoteAddress, result);
      else secured(result);
    });
  }

  connect(
    socket: ByteSocket,
    serverName: string,
    done: (result: ByteSocket | Error) => void,
  ): void {
    if (this.#isClosed) {
      socket.destroy();
      return done(new Error(EOF));
    }
    this.#handshaker.connect(socket, serverName, (result) => {
      if (!("error" in result)) return done(result);
      const fields = { ...result.fields, "server-name": serverName, error: result.error };
      if (!this.#isClosed)
        this.#warnOfFailure("failed TLS handshake with peer", socket.remoteAddress, fields);
      done(new Error(result.error));
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#context.clock.cancelTimer(this.#timer);
    this.#handshaker.close();
    for (const reloader of this.#reloaders) reloader.close();
  }

  #rejected(remoteAddress: string, { error, fields: remote }: HandshakeFailure): void {
    const message = `rejected connection on ${this.#context.options.role} endpoint`;
    const fields = { ...remote, error };
    if (error === EOF) return this.#logger.log("debug", message, fields);
    this.#rejections.add(1);
    const limit = HANDSHAKE_LIMITS.find((text) => error.startsWith(text));
    if (limit !== undefined) this.#onLimit?.(limit, remoteAddress);
    this.#warnOfFailure(message, hostOf(remoteAddress), fields);
  }

  readonly #poll = (): void => {
    this.#timer = this.#context.clock.startTimer(POLL_MS, this.#poll);
    this.#reload(() => this.#reportExpiry());
  };

  readonly #onFlood = (remoteAddress: string, { action, error }: RecordFlood): void => {
    const { role } = this.#context.options;
    this.#floods.with(role, action).add(1);
    this.#onLimit?.(error, remoteAddress);
    const fields = { "remote-addr": remoteAddress, error };
    this.#warnOfFailure(`${action} connection on ${role} endpoint`, hostOf(remoteAddress), fields);
  };

  readonly #reload: Reload = (next) => {
    let left = this.#reloaders.length;
    if (left === 0) return next();
    const finishOne = (): void => {
      left -= 1;
      if (left === 0) next();
    };
    for (const reloader of this.#reloaders) reloader.reload(finishOne);
  };

  #useFiles(read: ReadFile, group: number): void {
    const onFailure = (): void => this.#reloadFailures.add(1);
    if (!this.#context.credentials.reload(this.#logger, onFailure, read, group)) return;
    this.#handshaker.filesChanged?.();
    this.#reportExpiry();
  }

  /** Updates the metric, and repeats each warning once a day. */
  #reportExpiry(): void {
    const { clock, credentials, options } = this.#context;
    const nowMs = clock.wallMs();
    for (const [file, certificates] of credentials.certificates()) {
      if (certificates.length === 0) {
        const message = "the CA file has no valid certificate, so no certificate is trusted";
        this.#warnDaily(message, { file, remedy: PEM_REMEDY });
        continue;
      }
      const first = certificates.reduce((a, b) => (b.notAfterMs < a.notAfterMs ? b : a));
      const endMs = first.notAfterMs;
      this.#expiry.with(options.role, file).set(endMs / 1000);
      const lifeMs = endMs - first.notBeforeMs;
      if (endMs - nowMs > Math.min(EXPIRY_WARNING_MS, lifeMs * EXPIRY_WARNING_SHARE)) continue;
      const message = endMs < nowMs ? "certificate has expired" : "certificate expires soon";
      this.#warnDaily(message, {
        file,
        subject: first.x509.subject,
        "not-after": new Date(endMs).toISOString(),
        remedy: options.selfSigned
          ? "Delete the file and restart the member."
          : "Replace the file; no restart is needed.",
      });
    }
  }

  #warnOfFailure(message: string, host: string, fields: LogFields & { error: string }): void {
    const nowMs = this.#context.clock.monotonicMs();
    const omitted = this.#failureThrottle.admit(nowMs, message, `${host} ${fields.error}`);
    if (omitted !== null) this.#logger.log("warn", message, { ...fields, ...omitted });
  }

  #warnDaily(message: string, fields: LogFields & { file: string }): void {
    const nowMs = this.#context.clock.wallMs();
    if (!this.#fileThrottle.isDue(nowMs, message, fields.file)) return;
    this.#logger.log("warn", message, fields);
  }
}
