/** Carries an HTTP exchange of newline-delimited text over a WebSocket (RFC 6455). */
import type { IncomingMessage } from "node:http";
import { Duplex } from "node:stream";
import type * as Ws from "ws";
import type {
  HttpBody,
  HttpHandler,
  HttpListener,
  HttpReply,
  HttpRequest,
  HttpResponse,
} from "../../http.ts";
import { loadModule } from "../assets.ts";

/** The header and mask of a control frame from a client. */
const CONTROL_HEADER_BYTES = 6;
/** The memory of a buffered piece of input besides its content. */
const PIECE_OVERHEAD_BYTES = 256;
/** Each fragment takes memory besides its content. This allows 4 MiB in fragments of 1 KiB. */
const FRAGMENTS_MAX = 4096;
/** Close codes of RFC 6455 §7.4. */
const CLOSE = { normal: 1000, internalError: 1011 } as const;
const NEWLINE = Uint8Array.of(10);
/** The first byte of a frame that holds a whole text message. */
const WHOLE_TEXT = 0x81;

/** The header of such a frame, which must have the shortest form of its length (RFC 6455 §5.2). */
function frameHeader(bytes: number): Uint8Array {
  if (bytes < 126) return Uint8Array.of(WHOLE_TEXT, bytes);
  if (bytes < 2 ** 16) return Uint8Array.of(WHOLE_TEXT, 126, bytes >>> 8, bytes & 0xff);
  const header = Buffer.of(WHOLE_TEXT, 127, 0, 0, 0, 0, 0, 0, 0, 0);
  header.writeBigUInt64BE(BigInt(bytes), 2);
  return header;
}

/**
 * Returns a handler for upgrade requests. `inner` receives each message as a line of the request
 * body, and each line of its response becomes a text message. Its status and headers are dropped.
 */
export function overWebSocket(inner: HttpHandler, messageBytesMax: number): HttpHandler {
  return (request, response) => {
    const tunnel = new Tunnel(response);
    tunnel.open(request, inner, messageBytesMax);
    return tunnel;
  };
}

/** The listener of the raw connection, and the response of the inner handler. */
class Tunnel implements HttpListener, HttpResponse {
  readonly #raw: HttpResponse;
  /** The socket that `ws` uses. It buffers no output, so the HTTP server accounts for all of it. */
  readonly #stream: Duplex;
  #webSocket: Ws.WebSocket | null = null;
  #inner: HttpListener | null = null;
  /** An estimate of the input that `ws` keeps for an incomplete message. */
  #bufferedBytes = 0;
  #lastPieceBytes = 0;
  #isWritable = true;
  #isInMessage = false;
  /** What is missing of an announced line, in bytes. `ws` cannot send a frame in pieces. */
  #owedBytes = 0;
  /** The newest control frame that waits for that line. Older pings need no answer (§5.5.3). */
  #controlFrame: Uint8Array | null = null;

  constructor(raw: HttpResponse) {
    this.#raw = raw;
    this.#stream = new Duplex({
      read: () => {},
      writev: (chunks, done) => {
        const frame = Buffer.concat(chunks.map(({ chunk }) => chunk as Buffer));
        if (this.#owedBytes > 0) this.#controlFrame = frame;
        else this.#isWritable = raw.write(frame);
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
    const { WebSocketServer } = loadModule("ws") as typeof Ws;
    const headers = Object.fromEntries(request.headers);
    // The rest of this header is an auth token, which need not be a valid subprotocol name.
    if (headers["sec-websocket-protocol"]?.startsWith("Bearer"))
      headers["sec-websocket-protocol"] = "Bearer";
    else delete headers["sec-websocket-protocol"];
    const handshake = { method: request.method, headers } as IncomingMessage;
    const limits = { maxPayload, maxFragments: FRAGMENTS_MAX };
    const server = new WebSocketServer({ noServer: true, clientTracking: false, ...limits });
    this.#raw.upgrade!(() => this.#bufferedBytes);
    server.handleUpgrade(handshake, this.#stream, Buffer.alloc(0), (webSocket) => {
      this.#webSocket = webSocket;
      const onControl = ({ length }: Buffer): void => {
        // A piece that holds anything else may still be buffered.
        if (length + CONTROL_HEADER_BYTES !== this.#lastPieceBytes) return;
        this.#bufferedBytes = Math.max(
          0,
          this.#bufferedBytes - this.#lastPieceBytes - PIECE_OVERHEAD_BYTES,
        );
      };
      webSocket.on("ping", onControl).on("pong", onControl);
      webSocket.on("error", () => this.#stream.end());
      webSocket.on("message", (message: Buffer) => {
        // Only the last piece of input can contain the start of another message.
        this.#bufferedBytes = Math.max(0, this.#lastPieceBytes - message.length);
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
    this.#bufferedBytes += piece.length + PIECE_OVERHEAD_BYTES;
    this.#stream.push(piece);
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
    this.#bufferedBytes = 0;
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

  announceLine(bytes: number): void {
    const webSocket = this.#webSocket!;
    // No frame may follow a close frame. `ws` then drops what `write` passes to it.
    if (webSocket.readyState !== webSocket.OPEN) return;
    this.#owedBytes = bytes;
    this.#raw.write(frameHeader(bytes - NEWLINE.length));
  }

  write(chunk: HttpBody): boolean {
    const text = typeof chunk === "string" ? chunk : Buffer.from(chunk).toString();
    if (this.#owedBytes > 0) return this.#continueFrame(text);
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

  #continueFrame(text: string): boolean {
    this.#owedBytes -= Buffer.byteLength(text);
    this.#isWritable = this.#raw.write(this.#owedBytes > 0 ? text : text.slice(0, -1));
    if (this.#owedBytes === 0 && this.#controlFrame !== null) {
      this.#isWritable = this.#raw.write(this.#controlFrame);
      this.#controlFrame = null;
    }
    return this.#isWritable;
  }

  #close(code: number): void {
    this.#inner = null;
    this.#webSocket?.close(code);
    this.#stream.end();
  }
}
