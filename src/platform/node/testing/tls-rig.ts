import { EventEmitter, once } from "node:events";
import { MetricsRegistry } from "../../../base/metrics/registry.ts";
import { VirtualClock } from "../../../sim/world/clock.ts";
import type { Logger } from "../../logger.ts";
import type { ByteSocket, Network, SocketHandler, TlsUse } from "../../network.ts";
import type { TlsEndpoint, TlsEndpointOptions } from "../../tls.ts";
import type { IoThreads } from "../io/io-threads.ts";
import { NodeNetwork, type SocketTraffic } from "../network.ts";
import { NodeTls } from "../tls/endpoint.ts";

/** A test, or anything else that runs clean-up functions when it ends. */
export interface Scope {
  after(cleanup: () => unknown): void;
  /** If present, the rig runs in these threads. */
  readonly io?: IoThreads;
}

/** Timers fire only when the test says so, while real sockets make progress. */
class ManualClock extends VirtualClock {
  override defer(callback: () => void): void {
    setImmediate(callback);
  }
}

/** Attaches the given callbacks, and closes the socket when its remote side ends. */
export function attach(socket: ByteSocket, handler: Partial<SocketHandler>): void {
  const ignore = (): void => {};
  socket.attach({
    onData: ignore,
    onDrain: ignore,
    onClose: ignore,
    onEnd: () => socket.end(),
    ...handler,
  });
}

/** A TLS endpoint with an echo server on loopback. */
export class TlsRig {
  readonly clock = new ManualClock(Date.now());
  readonly metrics = new MetricsRegistry();
  readonly warnings: string[] = [];
  /** The limits that have acted, each with the remote address. */
  readonly limits: string[] = [];
  readonly accepted: ByteSocket[] = [];
  port = 0;
  serve = (socket: ByteSocket): void =>
    attach(socket, { onData: (chunk) => void socket.write(chunk.slice()) });
  /** Emits "warning", and "connection" for each TCP connection. */
  readonly events = new EventEmitter();
  #scope!: Scope;
  #network!: Network;
  #tls!: NodeTls;
  #endpoint!: TlsEndpoint;

  /** Everything is closed when the test ends. */
  static async open(
    t: Scope,
    options: Partial<TlsEndpointOptions>,
    use: TlsUse = {},
  ): Promise<TlsRig> {
    const rig = new TlsRig();
    const logger: Logger = {
      enabled: () => true,
      with: () => logger,
      log: (level, message, fields) => {
        if (level !== "warn") return;
        rig.warnings.push(`${message} ${JSON.stringify(fields)}`);
        rig.events.emit("warning");
      },
    };
    rig.#scope = t;
    rig.#network = t.io?.network("peer") ?? new NodeNetwork();
    const { clock, metrics } = rig;
    const tls = new NodeTls({ clock, metrics, logger, newHandshaker: t.io?.newHandshaker });
    const endpoint = await tls.open(
      {
        role: "peer",
        minVersion: "TLS1.2",
        maxVersion: "TLS1.3",
        cipherSuites: [],
        pendingMax: () => 100,
        ...options,
      },
      (limit, address) => rig.limits.push(`${limit} at ${address}`),
    );
    rig.#tls = tls;
    rig.#endpoint = endpoint;
    const accept = (raw: ByteSocket): void => {
      t.after(() => raw.destroy());
      endpoint.accept(raw, use, (socket) => {
        rig.accepted.push(socket);
        rig.serve(socket);
      });
      rig.events.emit("connection");
    };
    await new Promise<void>((resolve) => {
      rig.#network.listen({ kind: "tcp", host: "127.0.0.1", port: 0 }, accept, (listener) => {
        if (listener instanceof Error) throw listener;
        if (listener.address.kind === "tcp") rig.port = listener.address.port;
        t.after(() => listener.close());
        resolve();
      });
    });
    return rig;
  }

  /** The counts of the accepted connections, unless the rig runs in I/O threads. */
  get traffic(): SocketTraffic | null {
    return this.#network instanceof NodeNetwork ? this.#network.traffic : null;
  }

  /** Connects with this endpoint's certificates. */
  dial(port: number, serverName = "127.0.0.1"): Promise<ByteSocket | Error> {
    return new Promise((resolve) => {
      const secure = (raw: ByteSocket): void => {
        this.#scope.after(() => raw.destroy());
        this.#endpoint.connect(raw, serverName, resolve);
      };
      this.#network.connect({ kind: "tcp", host: "127.0.0.1", port }, secure, resolve);
    });
  }

  /** Removes the oldest warning, after waiting for one if necessary. */
  async nextWarning(): Promise<string> {
    if (this.warnings.length === 0) await once(this.events, "warning");
    return this.warnings.shift()!;
  }

  /** Waits until the endpoint reads no file, apart from `hungCount` reads that hang. */
  async finishReads(hungCount = 0): Promise<void> {
    // A finished read may start the next one, and its result is used an iteration later.
    for (let quiet = 0; quiet < 3; await new Promise(setImmediate))
      quiet = this.#tls.fileReads.running > hungCount ? 0 : quiet + 1;
  }

  /** Fires the timers of the next `ms`. Reading a file takes none of that time. */
  async advance(ms: number): Promise<void> {
    const endMs = this.clock.monotonicMs() + ms;
    this.clock.startTimer(ms, () => {});
    do await this.finishReads();
    while (this.clock.step(endMs));
  }
}
