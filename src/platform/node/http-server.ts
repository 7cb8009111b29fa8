import type http from "node:http";
import { Duplex } from "node:stream";
import type { Clock, TimerHandle } from "../clock.ts";
import type { HttpHandler, HttpRequest, HttpServer } from "../http.ts";
import type { ByteSocket, SocketHandler } from "../network.ts";
import type { Scheduler, Task } from "../sched/scheduler.ts";

/**
 * Most HTTP/1.1 connections at a time. They come from browsers, probes and scrapers, not from the
 * usual clients.
 */
const HTTP_CONNECTIONS_MAX = 4096;

/** A connection is closed after this time without a request, ms (etcd's ReadHeaderTimeout). */
export const HTTP_IDLE_MS = 300_000;

/** How often idle connections are searched for, ms. */
const SWEEP_MS = 30_000;

/**
 * Largest request line with headers, bytes. Go's default is 1 MiB, but no client needs a tenth of
 * it.
 */
const HEADER_MAX_BYTES = 64 * 1024;

/**
 * Bytes that Node's parser gets at a time. It makes requests of everything that it gets before the
 * first one is answered: 64 KiB can have two thousand of them, and as many answers of `/metrics`
 * take 40 MB. The smallest requests in this many bytes take half a millisecond.
 */
const SLICE_BYTES = 1024;

/** Serves HTTP/1.1 with Node's own parser and server. */
export class NodeHttpServer implements HttpServer {
  readonly #server: http.Server;
  readonly #clock: Clock;
  readonly #scheduler: Scheduler;
  readonly #connections = new Set<SocketStream>();
  #timer: TimerHandle | null = null;
  #closed = false;

  constructor(handler: HttpHandler, clock: Clock, scheduler: Scheduler) {
    this.#clock = clock;
    this.#scheduler = scheduler;
    // Importing the module would read all its exports, which also loads Node's web client: 75 ms.
    this.#server = process
      .getBuiltinModule("node:http")
      .createServer(
        { maxHeaderSize: HEADER_MAX_BYTES, keepAliveTimeout: 0, requestTimeout: 0 },
        (request, response) => this.#serve(handler, request, response),
      );
    this.#server.on("clientError", (error: NodeJS.ErrnoException, socket) => {
      refuse(socket, error.code === "HPE_HEADER_OVERFLOW" ? HEADERS_TOO_LARGE : "400 Bad Request");
    });
  }

  /** Number of open connections. */
  get connections(): number {
    return this.#connections.size;
  }

  /**
   * Serves a socket. The caller passes the socket's events to the handler that is returned. Null
   * when there is no room.
   */
  accept(socket: ByteSocket): SocketHandler | null {
    if (this.#closed || this.#connections.size >= HTTP_CONNECTIONS_MAX) return null;
    const gone = (): void => void this.#connections.delete(stream);
    const stream: SocketStream = new SocketStream(socket, this.#clock, this.#scheduler, gone);
    this.#connections.add(stream);
    this.#timer ??= this.#clock.startTimer(SWEEP_MS, this.#sweep);
    this.#server.emit("connection", stream);
    return stream.handler;
  }

  /** Closes every connection. */
  close(): void {
    this.#closed = true;
    for (const stream of [...this.#connections]) stream.kill();
    if (this.#timer !== null) this.#clock.cancelTimer(this.#timer);
    this.#timer = null;
  }

  #serve(handler: HttpHandler, request: http.IncomingMessage, response: http.ServerResponse): void {
    const stream = request.socket as unknown as SocketStream;
    // The routes ignore bodies, but an unread one would block the connection.
    request.resume();
    stream.serve(() => {
      const wrongHost = judgeHost(request.rawHeaders);
      if (wrongHost !== null) return refuse(stream, wrongHost);
      response.once("close", () => stream.served());
      handler(toRequest(request), (reply) => {
        if (response.headersSent || response.destroyed) return;
        const bytes = typeof reply.body === "string" ? Buffer.from(reply.body) : reply.body;
        const headers = reply.headers.flat();
        response.writeHead(reply.status, [...headers, "Content-Length", String(bytes.length)]);
        response.end(bytes);
      });
    });
  }

  readonly #sweep = (): void => {
    this.#timer = null;
    const oldestMs = this.#clock.monotonicMs() - HTTP_IDLE_MS;
    for (const stream of [...this.#connections]) {
      if (!stream.busy && stream.idleSinceMs < oldestMs) stream.kill();
    }
    if (this.#connections.size > 0) this.#timer = this.#clock.startTimer(SWEEP_MS, this.#sweep);
  };
}

function toRequest(request: http.IncomingMessage): HttpRequest {
  const { headers } = request;
  const encoding = headers["accept-encoding"] ?? "";
  // A target may be a complete URL; then its host counts instead of `Host` (RFC 9112 §3.2.2).
  const url = request.url ?? "/";
  const absolute = /^https?:\/\/([^/?]*)(.*)$/i.exec(url);
  const rest = absolute?.[2] ?? url;
  return {
    method: request.method ?? "",
    target: absolute !== null && !rest.startsWith("/") ? `/${rest}` : rest,
    host: absolute?.[1] ?? headers.host ?? "",
    origin: headers.origin ?? "",
    acceptEncoding: Array.isArray(encoding) ? encoding.join(",") : encoding,
    secure: false,
  };
}

const HEADERS_TOO_LARGE = "431 Request Header Fields Too Large";

/** Answers a malformed request as Go's server does, and closes the connection. */
function refuse(socket: Duplex, status: string): void {
  if (!socket.writable) return void socket.destroy();
  socket.end(
    `HTTP/1.1 ${status}\r\nContent-Type: text/plain; charset=utf-8\r\n` +
      `Connection: close\r\n\r\n${status}`,
  );
}

/**
 * Checks the `Host` headers: the status to refuse the request with, or null. There may be only one,
 * or it would be unclear which counts (RFC 9112 §3.2), and it may only have characters that a host
 * can have.
 */
function judgeHost(rawHeaders: readonly string[]): string | null {
  let seen = 0;
  for (let i = 0; i < rawHeaders.length; i += 2) {
    if (rawHeaders[i]?.toLowerCase() !== "host") continue;
    if (++seen > 1) return "400 Bad Request";
    if (/[^!$%&'()*+,\-.0-9:;=@A-Z[\]_a-z~]/.test(rawHeaders[i + 1] ?? "")) {
      return "400 Bad Request: malformed Host header";
    }
  }
  return null;
}

/**
 * A socket as a stream of Node. Its requests are served one after the other, each in its own step
 * of a task, round robin over connections. While a request waits nothing is read. So a client
 * that sends many requests without reading the answers only delays itself.
 */
class SocketStream extends Duplex implements Task {
  readonly handler: SocketHandler;
  idleSinceMs: number;
  readonly #socket: ByteSocket;
  readonly #clock: Clock;
  readonly #scheduler: Scheduler;
  /** Requests that were read, but not begun; at most what fits into a slice. */
  #jobs: (() => void)[] = [];
  #serving = false;
  /** Bytes that have arrived, but were not parsed yet. */
  #held: Uint8Array | null = null;
  /** True when the client sends no more. The parser is told when all requests are answered. */
  #ended = false;
  #endTold = false;
  #waiting: ((error?: Error | null) => void) | null = null;

  /** `gone` is called when the socket is closed, which may be later than the end of the stream. */
  constructor(socket: ByteSocket, clock: Clock, scheduler: Scheduler, gone: () => void) {
    super({ allowHalfOpen: true });
    this.#scheduler = scheduler;
    this.#socket = socket;
    this.#clock = clock;
    this.idleSinceMs = clock.monotonicMs();
    this.handler = {
      onData: (chunk) => this.#hold(chunk),
      onDrain: () => this.#drained(),
      onEnd: () => {
        this.#ended = true;
        this.#tellEnd();
      },
      onClose: () => {
        gone();
        this.destroy();
      },
    };
  }

  /** True when a request is being answered or waits. */
  get busy(): boolean {
    return this.#serving || this.#jobs.length > 0;
  }

  /** Calls `job`, which answers a request, when all earlier requests are answered. */
  serve(job: () => void): void {
    this.#jobs.push(job);
    if (!this.#serving) this.#schedule();
  }

  /** To be called when the present request is answered. */
  served(): void {
    this.#serving = false;
    this.idleSinceMs = this.#clock.monotonicMs();
    this.#schedule();
  }

  #schedule(): void {
    this.#scheduler.add(this, "request");
  }

  step(): boolean {
    this.#advance();
    return true;
  }

  #advance(): void {
    if (this.destroyed) {
      this.#jobs = [];
      this.#held = null;
      return;
    }
    if (this.#serving) return;
    const job = this.#jobs.shift();
    if (job === undefined) return this.#feed();
    this.#serving = true;
    job();
  }

  #hold(chunk: Uint8Array): void {
    if (this.destroyed) return;
    this.#held = Buffer.concat(this.#held === null ? [chunk] : [this.#held, chunk]);
    this.#socket.pause();
    if (!this.busy) this.#schedule();
  }

  /** Gives a slice to the parser, which may find requests in it. */
  #feed(): void {
    const held = this.#held;
    if (held === null) return this.#tellEnd();
    this.#held = held.length > SLICE_BYTES ? held.subarray(SLICE_BYTES) : null;
    const wantsMore = this.push(held.subarray(0, SLICE_BYTES));
    if (this.#held !== null) return this.#schedule();
    if (this.#ended) this.#tellEnd();
    else if (wantsMore) this.#socket.resume();
  }

  /**
   * Tells Node's server that the client sends no more. A client may close its side after its
   * request (`nc -N` does) and still gets its answer, as from Go's server. Node's server drops
   * unanswered requests when it learns of the end, so this waits until there are none.
   */
  #tellEnd(): void {
    if (!this.#ended || this.#endTold || this.#held !== null) return;
    if (this.busy || this.readableLength > 0) return;
    this.#endTold = true;
    this.push(null);
  }

  /** Closes the socket at once; what is queued is lost. */
  kill(): void {
    this.#socket.destroy();
    this.destroy();
  }

  get remoteAddress(): string {
    return this.#socket.remoteAddress;
  }

  /** Node sets timeouts on its sockets. Here the search for idle connections replaces them. */
  setTimeout(): this {
    return this;
  }

  override _read(): void {
    if (this.#ended) this.#tellEnd();
    else if (this.#held === null) this.#socket.resume();
  }

  override _write(
    chunk: Buffer,
    _encoding: BufferEncoding,
    done: (error?: Error | null) => void,
  ): void {
    if (this.#socket.write(chunk)) done();
    else this.#waiting = done;
  }

  override _final(done: (error?: Error | null) => void): void {
    this.#socket.end();
    done();
  }

  override _destroy(error: Error | null, done: (error?: Error | null) => void): void {
    // After a normal end the socket sends its queue and closes by itself.
    if (error !== null || !this.writableFinished || !this.readableEnded) this.#socket.destroy();
    this.#drained();
    done(error);
  }

  #drained(): void {
    const waiting = this.#waiting;
    this.#waiting = null;
    waiting?.();
  }
}
