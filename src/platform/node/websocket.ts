/** Carries an HTTP exchange of newline-delimited text over a WebSocket (RFC 6455). */
import type { IncomingMessage } from "node:http";
import { createRequire } from "node:module";
import { Duplex } from "node:stream";
import type { WebSocket } from "ws";
import type {
  HttpBody,
  HttpHandler,
  HttpListener,
  HttpReply,
  HttpRequest,
  HttpResponse,
} from "../http.ts";
import type { MemoryAccount } from "../sched/memory-budget.ts";

/** The header and mask of a control frame from a client. */
const CONTROL_HEADER_BYTES = 6;
/** The memory of a buffered piece of input besides its content. */
const PIECE_OVERHEAD_BYTES = 256;
/** This much input is accepted even when memory is short. The connection limit bounds the sum. */
const SMALL_INPUT_BYTES = 2048;
/** Close codes of RFC 6455 §7.4 and the IANA registry. */
const CLOSE = { normal: 1000, internalError: 1011, tryAgainLater: 1013 } as const;
const NEWLINE = Uint8Array.of(10);

/**
 * Returns a handler for upgrade requests. `inner` receives each message as a line of the request
 * body, and each line of its response becomes a text message. Its status and headers are dropped.
 * `memory` bounds incomplete messages.
 */
export function overWebSocket(
  inner: HttpHandler,
  memory: MemoryAccount,
  messageBytesMax: number,
): HttpHandler {
  return (request, response) => {
    const tunnel = new Tunnel(response, memory);
    tunnel.open(request, inner, messageBytesMax);
    return tunnel;
  };
}

/** The listener of the raw connection, and the response of the inner handler. */
class Tunnel implements HttpListener, HttpResponse {
  readonly #raw: HttpResponse;
  readonly #memory: MemoryAccount;
  /** The socket that `ws` uses. It buffers no output, so the HTTP server accounts for all of it. */
  readonly #stream: Duplex;
  #webSocket: WebSocket | null = null;
  #inner: HttpListener | null = null;
  #chargedBytes = 0;
  #lastPieceBytes = 0;
  #isWritable = true;
  #isInMessage = false;

  constructor(raw: HttpResponse, memory: MemoryAccount) {
    this.#raw = raw;
    this.#memory = memory;
    this.#stream = new Duplex({
      read: () => {},
      writev: (chunks, done) => {
        this.#isWritable = raw.write(Buffer.concat(chunks.map(({ chunk }) => chunk as Buffer)));
        done();
      },
      final: (done) => {
        raw.end();
        done();
        this.onAbort();
      },
    });
  }

  get isUnderMemoryPressure(): boolean {
    return this.#raw.isUnderMemoryPressure;
  }

  open(request: HttpRequest, inner: HttpHandler, maxPayload: number): void {
    const { WebSocketServer } = createRequire(import.meta.url)("ws") as typeof import("ws");
    const headers = Object.fromEntries(request.headers);
    // The rest of this header is an auth token, which need not be a valid subprotocol name.
    if (headers["sec-websocket-protocol"]?.startsWith("Bearer"))
      headers["sec-websocket-protocol"] = "Bearer";
    else delete headers["sec-websocket-protocol"];
    const handshake = { method: request.method, headers } as IncomingMessage;
    const server = new WebSocketServer({ noServer: true, clientTracking: false, maxPayload });
    this.#raw.upgrade!();
    server.handleUpgrade(handshake, this.#stream, Buffer.alloc(0), (webSocket) => {
      this.#webSocket = webSocket;
      const onControl = ({ length }: Buffer): void => {
        // A piece that holds anything else may still be buffered.
        if (length + CONTROL_HEADER_BYTES !== this.#lastPieceBytes) return;
        this.#keep(this.#chargedBytes - this.#lastPieceBytes - PIECE_OVERHEAD_BYTES);
      };
      webSocket.on("ping", onControl).on("pong", onControl);
      webSocket.on("error", () => this.#stream.end());
      webSocket.on("message", (message: Buffer) => {
        // Only the last piece of input can contain the start of another message.
        this.#keep(this.#lastPieceBytes - message.length);
        this.#inner?.onBody(message, 0, message.length);
        this.#inner?.onBody(NEWLINE, 0, 1);
      });
      this.#inner = inner(request, this);
    });
  }

  onBody(bytes: Uint8Array, start: number, end: number): void {
    this.#lastPieceBytes = end - start;
    // A copy outside Node's buffer pool, which a small piece would keep alive.
    const piece = new Uint8Array(bytes.subarray(start, end));
    this.#memory.take(piece.length + PIECE_OVERHEAD_BYTES);
    this.#chargedBytes += piece.length + PIECE_OVERHEAD_BYTES;
    this.#stream.push(piece);
    const isSmall = this.#chargedBytes <= SMALL_INPUT_BYTES;
    if (!isSmall && !this.#memory.tryTake(0, this.#chargedBytes)) this.#close(CLOSE.tryAgainLater);
  }

  onEnd(): void {
    // An upgraded connection ends with `onAbort`.
  }

  onWritable(): void {
    this.#isWritable = true;
    this.#inner?.onWritable();
  }

  onAbort(): void {
    const inner = this.#inner;
    this.#inner = null;
    this.#keep(0);
    this.#stream.destroy();
    inner?.onAbort();
  }

  send({ body }: HttpReply): void {
    this.#webSocket!.send(body, { binary: false });
    this.end();
  }

  begin(): void {
    // The handshake was the head of the response.
  }

  write(chunk: HttpBody): boolean {
    const text = typeof chunk === "string" ? chunk : Buffer.from(chunk).toString();
    const fin = text.endsWith("\n");
    this.#isInMessage = !fin;
    this.#webSocket!.send(fin ? text.slice(0, -1) : text, { fin });
    return this.#isWritable;
  }

  end(): void {
    if (this.#isInMessage) this.write("\n");
    this.#close(CLOSE.normal);
  }

  abort(): void {
    this.#close(CLOSE.internalError);
  }

  holdInput(isHeld: boolean): void {
    this.#raw.holdInput(isHeld);
  }

  #close(code: number): void {
    this.#webSocket?.close(code);
    this.#stream.end();
  }

  /** Lowers the charge for buffered input to `bytes`. */
  #keep(bytes: number): void {
    const keptBytes = Math.max(0, Math.min(bytes, this.#chargedBytes));
    this.#memory.release(this.#chargedBytes - keptBytes);
    this.#chargedBytes = keptBytes;
  }
}
