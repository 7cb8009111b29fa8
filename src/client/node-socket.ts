import { tracingChannel } from "node:diagnostics_channel";
import { connect as netConnect, type LookupFunction, Socket } from "node:net";
import { connectVerified, socketErrorText } from "./tls.ts";
import type {
  ClientPlatform,
  ClientSocket,
  SocketHandler,
  Target,
  TimerHandle,
  TlsOptions,
} from "./platform.ts";
import { clearTimeout, monotonicMs, setImmediate, setTimeout } from "../base/node/real-time.ts";

/** Read buffer of a plaintext socket; it holds dozens of typical responses. */
const READ_BUFFER_BYTES = 64 * 1024;
/**
 * Idle time before TCP keepalive probes, as in etcd's client. Without probes, an idle watch would
 * never notice that its member lost power.
 */
const PROBE_AFTER_MS = 15_000;
/** Node turns longer delays into 1 ms. */
const DELAY_MS_MAX = 2 ** 31 - 1;

function wire(socket: Socket, openEvent: string, handler: SocketHandler): ClientSocket {
  let reason = "closed by the server";
  socket.setNoDelay(true);
  socket.setKeepAlive(true, PROBE_AFTER_MS);
  socket.on(openEvent, () => {
    if (!socket.destroyed) handler.onOpen();
  });
  socket.on("drain", () => handler.onDrain());
  socket.on("error", (error) => {
    reason = socketErrorText(error);
  });
  socket.on("close", () => handler.onClose(reason));
  return {
    write: (bytes) => socket.write(bytes),
    pause: () => socket.pause(),
    resume: () => socket.resume(),
    destroy: () => {
      socket.destroy();
    },
  };
}

function addressOf(target: Target): { host: string; port: number } | { path: string } {
  return target.kind === "unix" ? { path: target.path } : { host: target.host, port: target.port };
}

function connectPlain(
  target: Target,
  handler: SocketHandler,
  lookup?: LookupFunction,
): ClientSocket {
  const onread = {
    buffer: new Uint8Array(READ_BUFFER_BYTES),
    callback: (length: number, buffer: Uint8Array) => {
      handler.onData(buffer.subarray(0, length));
      return true;
    },
  };
  return wire(netConnect({ ...addressOf(target), onread, lookup }), "connect", handler);
}

function connectTls(
  target: Target,
  tls: TlsOptions,
  handler: SocketHandler,
  lookup?: LookupFunction,
): ClientSocket {
  let socket: Socket & { readonly commonName?: string | undefined };
  try {
    socket = connectVerified(target, tls, "h2", lookup);
  } catch (error) {
    // The files may be in the middle of a rotation. Fail this attempt; the pool dials again.
    socket = new Socket().destroy(error as Error);
  }
  const wired = wire(socket, "secureConnect", handler);
  socket.on("data", (chunk: Uint8Array) => handler.onData(chunk));
  return { ...wired, commonName: socket.commonName };
}

/** Node's timers, for delays of any length. */
export class Timers {
  readonly #timers = new Map<TimerHandle, NodeJS.Timeout>();
  readonly #node: { setTimeout: typeof setTimeout; clearTimeout: typeof clearTimeout };
  #lastHandle = 0;

  constructor(node = { setTimeout, clearTimeout }) {
    this.#node = node;
  }

  start(delayMs: number, callback: () => void): TimerHandle {
    const handle = ++this.#lastHandle;
    this.#arm(handle, delayMs, callback);
    return handle;
  }

  cancel(handle: TimerHandle): void {
    this.#node.clearTimeout(this.#timers.get(handle));
    this.#timers.delete(handle);
  }

  #arm(handle: TimerHandle, delayMs: number, callback: () => void): void {
    const laterMs = delayMs - DELAY_MS_MAX;
    const timer = this.#node.setTimeout(
      () => {
        if (laterMs > 0) return this.#arm(handle, laterMs, callback);
        this.#timers.delete(handle);
        callback();
      },
      Math.min(delayMs, DELAY_MS_MAX),
    );
    this.#timers.set(handle, timer);
  }
}

/** The client platform on Node's sockets, TLS and timers. */
export function nodePlatform(lookup?: LookupFunction): ClientPlatform {
  const timers = new Timers();
  return {
    monotonicMs,
    startTimer: (delayMs, callback) => timers.start(delayMs, callback),
    cancelTimer: (handle) => timers.cancel(handle),
    defer: (callback) => {
      setImmediate(callback);
    },
    warn: (message) => process.emitWarning(message, "SkeinWarning"),
    tracer: tracingChannel("skeindb:call"),
    random: () => Math.random(),
    connect: (target, tls, handler) =>
      tls === null
        ? connectPlain(target, handler, lookup)
        : connectTls(target, tls, handler, lookup),
  };
}
