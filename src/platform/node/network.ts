import { existsSync, lstatSync, unlinkSync } from "node:fs";
import net from "node:net";
import { IS_WINDOWS } from "./system.ts";
import { isUnspecified, joinHostPort } from "../../base/address.ts";
import { canonicalIp } from "../../base/ip.ts";
import { assert } from "../../base/assert.ts";
import { callLibc } from "./libc.ts";
import { NodeResolver } from "./resolver.ts";
import { SharedInput, withSharedInput, WRITE_HIGH_WATER_BYTES } from "./sockets/shared-input.ts";
import { OutputQueue } from "./sockets/output-queue.ts";
import type { Address, ByteSocket, Listener, Network, SocketHandler } from "../network.ts";

/** How many connections may wait to be accepted: more than a burst of 1,000 clients. */
const LISTEN_BACKLOG = 4096;
/**
 * Node accepts one connection per descriptor and event-loop iteration, so a busy process would need
 * a minute for a full backlog. A listener that has had `afterConnections` gets `max` copies of its
 * descriptor, but only one for each `connectionsPerCopy` that the limit of open files allows.
 */
export const LISTENER_COPIES = { afterConnections: 256, max: 31, connectionsPerCopy: 128 } as const;
const F_DUPFD_CLOEXEC = 1030;
/** Connect timeout, in ms. The OS alone would keep retrying for minutes. */
const CONNECT_MS = 5000;
/**
 * Idle time before TCP keepalive probes start, in ms, as in etcd. Without probes, a client that
 * lost power would keep its watches and locks forever.
 */
const PROBE_AFTER_MS = 30_000;

const SERVER_OPTIONS: net.ServerOpts = {
  noDelay: true,
  allowHalfOpen: true,
  pauseOnConnect: true,
  highWaterMark: WRITE_HIGH_WATER_BYTES,
  keepAlive: true,
  keepAliveInitialDelay: PROBE_AFTER_MS,
};

/** Counts the work on the connections that one network has accepted. */
export class SocketTraffic {
  /** The connections that are open now. */
  connections = 0;
  writes = 0;
  /** The TLS handshakes that have succeeded. */
  handshakes = 0;
}

export interface NodeNetworkOptions {
  /** Most open connections per listener; further ones are closed at once. Default: no limit. */
  readonly maxConnections?: number;
  /** Resolves the host names of outgoing connections. */
  readonly resolver?: NodeResolver;
}

/** Byte streams of the operating system: TCP with Nagle's algorithm off, and unix sockets. */
export class NodeNetwork implements Network {
  readonly traffic = new SocketTraffic();
  readonly #options: NodeNetworkOptions;
  readonly #resolver: NodeResolver;

  constructor(options: NodeNetworkOptions = {}) {
    this.#options = options;
    this.#resolver = options.resolver ?? new NodeResolver();
  }

  /** For a unix path: a socket that an earlier process has left there is replaced, as by etcd. */
  listen(
    address: Address,
    accept: (socket: ByteSocket) => void,
    ready: (result: Listener | Error) => void,
  ): void {
    assert(address.tls === undefined, "a TLS listener must not fall back to plaintext");
    const { maxConnections = Infinity } = this.#options;
    const { traffic } = this;
    const admit = (stream: net.Socket): void => {
      if (traffic.connections >= maxConnections) return void stream.destroy();
      traffic.connections++;
      const socket = acceptedSocket(stream, () => traffic.connections--);
      socket.traffic = traffic;
      accept(socket);
    };
    listenForStreams(address, maxConnections, admit, ready);
  }

  connect(
    address: Address,
    connected: (socket: NodeSocket) => void,
    failed: (error: Error) => void,
  ): void {
    assert(address.tls === undefined, "a TLS connection must not fall back to plaintext");
    const target =
      address.kind === "unix"
        ? { path: address.path }
        : { host: address.host, port: address.port, localAddress: address.localHost };
    // The types do not have highWaterMark, but net.Socket passes it on to its stream.
    const common = { allowHalfOpen: true, noDelay: true, highWaterMark: WRITE_HIGH_WATER_BYTES };
    const input = new SharedInput();
    const socket = net.connect({
      ...target,
      ...common,
      onread: input,
      lookup: this.#resolver.lookup,
    });
    const fail = (error: NodeJS.ErrnoException): void => failed(describe(error));
    const giveUp = (): void => {
      socket.destroy(Object.assign(new Error("connect ETIMEDOUT"), { code: "ETIMEDOUT" }));
    };
    socket.once("error", fail);
    socket.setTimeout(CONNECT_MS, giveUp);
    socket.once("connect", () => {
      socket.off("error", fail);
      socket.setTimeout(0, giveUp);
      connected(new NodeSocket(socket, input));
    });
  }
}

/** Like `Network.listen`, with paused sockets of Node. The caller enforces `maxConnections`. */
export function listenForStreams(
  address: Address,
  maxConnections: number,
  accept: (stream: net.Socket) => void,
  ready: (result: Listener | Error) => void,
): void {
  const { afterConnections, max, connectionsPerCopy } = LISTENER_COPIES;
  let copies: net.Server[] = [];
  let connections = 0;
  const server = net.createServer(SERVER_OPTIONS, (accepted) => {
    if (++connections === afterConnections)
      copies = copiesOf(server, Math.min(max, Math.floor(maxConnections / connectionsPerCopy)));
    accept(accepted);
  });
  const isUnsupported = address.kind === "unix" && IS_WINDOWS;
  const fail = (error: NodeJS.ErrnoException): void =>
    ready(isUnsupported ? new Error("Skein has no unix sockets on Windows") : describe(error));
  server.once("error", fail);
  server.listen(listenOptions(address), () => {
    server.off("error", fail);
    // Accept errors such as EMFILE are transient; the connection stays in the backlog.
    server.on("error", () => {});
    const close = (): void => [server, ...copies].forEach((each) => each.close());
    ready({ address: boundAddress(server, address), close });
  });
}

/** Takes over a connection from `listenForStreams`. `closed` is called before `onClose`. */
export function acceptedSocket(stream: net.Socket, closed: () => void): NodeSocket {
  const input = new SharedInput();
  return new NodeSocket(withSharedInput(stream, input).once("close", closed), input);
}

/** A connection whose socket is in the current thread, with or without TLS. */
export interface SystemSocket extends ByteSocket {
  /** Called whenever `queuedBytes()` may have fallen, also from inside `write`. */
  onWritten: (() => void) | null;
  destroyWhenSent(): void;
}

/**
 * One socket of the operating system. When `queuedBytes()` is 0 after a `write`, the system has
 * taken all the bytes, and the buffer may be used again.
 */
export class NodeSocket implements SystemSocket {
  readonly remoteAddress: string;
  readonly copiesOnWrite = true;
  onWritten: (() => void) | null = null;
  /** Where this connection's work is counted, if a `NodeNetwork` has accepted it. */
  traffic: SocketTraffic | null = null;
  readonly #socket: net.Socket;
  readonly #input: SharedInput;
  #handler: SocketHandler | null = null;
  #error: string | null = null;
  /** Bytes that bypassed the stream's queue and that the OS has not accepted yet. */
  #inFlightBytes = 0;
  /** Made for the first write that must wait for another. */
  #queue: OutputQueue | null = null;
  #owesDrain = false;

  constructor(socket: net.Socket, input: SharedInput) {
    this.#socket = socket;
    this.#input = input;
    this.remoteAddress = peerName(socket);
    // Without a listener an error before `attach`, or after `destroy`, would end the process.
    socket.on("error", (error: NodeJS.ErrnoException) => {
      this.#error = error.code ?? error.message;
    });
  }

  /** The underlying socket, for TLS to take over instead of calling `attach`. */
  get stream(): net.Socket {
    return this.#socket;
  }

  /** Shows the first chunk to `inspect`. A handler attached during that call gets the chunk too. */
  peek(inspect: (chunk: Uint8Array) => void): void {
    this.#input.handler = {
      onData: (chunk) => {
        this.#input.handler = null;
        inspect(chunk);
        this.#handler?.onData(chunk);
      },
    };
    this.#socket.resume();
  }

  attach(handler: SocketHandler): void {
    const socket = this.#socket;
    this.#input.handler = handler;
    this.#handler = handler;
    socket.on("end", () => handler.onEnd());
    socket.on("close", () => handler.onClose(this.#error));
    socket.resume();
  }

  /**
   * Writes directly when the queue is empty. `Writable.write` manages a queue and calls back in a
   * later tick, which takes 8 % of the CPU time of a small request
   * (docs/design/threads.md#shared-read-buffer).
   */
  write(bytes: Uint8Array, highWaterBytes = WRITE_HIGH_WATER_BYTES): boolean {
    const socket = this.#socket;
    if (!socket.writable) return true;
    if (this.traffic !== null) this.traffic.writes += 1;
    if (this.queuedBytes() > 0) {
      this.#queue ??= new OutputQueue(socket, () => this.#reportWritten());
      this.#queue.write(bytes);
    } else {
      this.#inFlightBytes = bytes.length;
      socket._write(bytes, "buffer" as BufferEncoding, this.#written);
    }
    this.#owesDrain ||= this.queuedBytes() > highWaterBytes;
    return !this.#owesDrain;
  }

  readonly #written = (error?: Error | null): void => {
    this.#inFlightBytes = 0;
    if (error) return void this.#socket.destroy(error);
    this.#reportWritten();
  };

  #reportWritten(): void {
    this.onWritten?.();
    if (!this.#owesDrain || this.queuedBytes() > 0 || this.#socket.destroyed) return;
    this.#owesDrain = false;
    this.#handler?.onDrain();
  }

  queuedBytes(): number {
    return this.#inFlightBytes + (this.#queue?.bytes ?? 0);
  }

  pause(): void {
    this.#socket.pause();
  }

  resume(): void {
    this.#socket.resume();
  }

  end(): void {
    this.#queue?.flush();
    this.#socket.end();
  }

  destroyWhenSent(): void {
    this.#queue?.flush();
    this.#socket.destroySoon();
  }

  destroy(): void {
    this.#socket.destroy();
  }
}

/** Up to `count` further servers that accept connections for `server`; see `LISTENER_COPIES`. */
function copiesOf(server: net.Server, count: number): net.Server[] {
  const { _handle: handle } = server as unknown as { _handle: { fd: number } };
  const copies: net.Server[] = [];
  try {
    while (copies.length < count) {
      const fd = callLibc("fcntl", handle.fd, F_DUPFD_CLOEXEC, 0n);
      if (fd === null) break;
      const copy = net.createServer(SERVER_OPTIONS, (socket) => server.emit("connection", socket));
      copies.push(copy.on("error", () => {}).listen({ fd }, LISTEN_BACKLOG));
    }
  } catch {
    // The process is out of descriptors. The listener works without copies.
  }
  return copies;
}

function peerName(socket: net.Socket): string {
  const { remoteAddress, remotePort } = socket;
  if (remoteAddress === undefined) return "@";
  // A wildcard listener sees an IPv4 client as ::ffff:a.b.c.d.
  return joinHostPort(canonicalIp(remoteAddress) ?? remoteAddress, remotePort!);
}

function listenOptions(address: Address): net.ListenOptions {
  if (address.kind === "tcp") {
    const host = listenHost(address);
    return { host, port: address.port, backlog: LISTEN_BACKLOG, reusePort: address.reusePort };
  }
  removeStaleSocket(address.path);
  return { path: address.path, backlog: LISTEN_BACKLOG };
}

function listenHost(address: Address & { kind: "tcp" }): string | undefined {
  // In Go every wildcard means IPv4 and IPv6, where available. Node does that without a host.
  if (isUnspecified({ address })) {
    if (address.reusePort !== true) return undefined;
    // Without a host, Node ignores `reusePort`.
    return existsSync("/proc/net/if_inet6") ? "::" : "0.0.0.0";
  }
  // Node would bind the resolver's first answer, often ::1. Go prefers IPv4.
  return address.host.toLowerCase() === "localhost" ? "127.0.0.1" : address.host;
}

function removeStaleSocket(path: string): void {
  try {
    if (lstatSync(path).isSocket()) unlinkSync(path);
  } catch {
    // When it does not exist there is nothing to do; `listen` reports everything else.
  }
}

function boundAddress(server: net.Server, asked: Address): Address {
  const bound = server.address();
  if (asked.kind === "unix" || bound === null || typeof bound === "string") return asked;
  return { kind: "tcp", host: asked.host, port: bound.port };
}

/** The error with its POSIX code in front: `EADDRINUSE listen 127.0.0.1:2379: …`. */
function describe(error: NodeJS.ErrnoException): Error {
  const code = error.code ?? "EIO";
  const place = "address" in error && "port" in error ? ` ${error.address}:${error.port}` : "";
  return new Error(`${code} ${error.syscall ?? ""}${place}: ${error.message}`, { cause: error });
}
