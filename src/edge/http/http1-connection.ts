/** One HTTP/1.1 connection of a client (RFC 9112). */
import { hostOf } from "../../base/address.ts";
import { appendBytes } from "../../base/chunk-queue.ts";
import type { Clock } from "../../platform/clock.ts";
import type {
  HttpBody,
  HttpHandler,
  HttpHeaders,
  HttpListener,
  HttpReply,
  HttpResponse,
} from "../../platform/http.ts";
import { type ByteSocket, closeWhenSent, type SocketHandler } from "../../platform/network.ts";
import type { ClientTable } from "../../platform/sched/client-table.ts";
import type { LimitLog } from "../../platform/sched/limit-log.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { Scheduler, StepOutcome } from "../../platform/sched/scheduler.ts";
import {
  type Head,
  headersBytes,
  type HttpDate,
  requestOf,
  statusLine,
} from "../../wire/http1/head.ts";
import { HEAD_TOO_LONG, Http1Reader } from "../../wire/http1/message-reader.ts";

/** Reading stops above this much unparsed input. Below it, a disconnect is still noticed. */
const UNPARSED_BYTES_MAX = 16 * 1024;
/** Input parsed in one step: about 2 ms if it consists of the smallest chunks or frames. */
const SLICE_BYTES = 16 * 1024;
/** Less output than this waits for the end of the event-loop iteration, to leave in one write. */
const COALESCED_CHARACTERS_MAX = 16 * 1024;
/**
 * While memory is short, a producer waits once this many bytes are queued. The usual high-water
 * marks of a few dozen slow readers would fill a small account, and some would be closed.
 */
const SHORT_QUEUE_BYTES = 4 * 1024;

/** What a connection uses of its server. */
export interface Http1Owner {
  readonly clock: Clock;
  readonly clients: ClientTable;
  readonly limitLog: LimitLog;
  readonly date: HttpDate;
  readonly scheduler: Scheduler;
  readonly memory: MemoryAccount;
  readonly isStopping: boolean;
  forget(connection: Http1Connection): void;
  /** Call when `memory` is above its cap. */
  shedLoad(): void;
}

/**
 * Serves requests one after the other. A pipelined request is parsed only when the socket has taken
 * the previous response, so a client that does not read delays only itself.
 *
 * Invariant: no listener is called from inside a call on a response.
 */
export class Http1Connection implements SocketHandler {
  readonly owner: Http1Owner;
  /** Monotonic ms; Infinity while a request is being answered. */
  idleSinceMs: number;
  chargedBytes = 0;
  readonly #socket: ByteSocket;
  readonly #handler: HttpHandler;
  readonly #reader: Http1Reader;
  /** The response that has not ended yet. */
  #response: Http1Response | null = null;
  #listener: HttpListener | null = null;
  #headBytes = 0;
  #bufferedBytes = (): number => this.#reader.bufferedBytes;
  #unparsed: Uint8Array | null = null;
  #output = "";
  #isInBody = false;
  #isInputHeld = false;
  #isPaused = false;
  #isBlocked = false;
  #hasClientEnded = false;
  /** `closing`: the last response is queued, and input is discarded. */
  #state: "open" | "upgraded" | "closing" | "closed" = "open";
  readonly #inputTask = {
    step: (): StepOutcome => {
      this.#parse();
      return "done";
    },
  };
  readonly #outputTask = {
    step: (): StepOutcome => {
      this.#finishOutput();
      return "done";
    },
  };

  constructor(owner: Http1Owner, socket: ByteSocket, handler: HttpHandler) {
    this.owner = owner;
    this.#socket = socket;
    this.#handler = handler;
    this.idleSinceMs = owner.clock.monotonicMs();
    this.#reader = new Http1Reader(
      {
        onHead: (head) => this.#begin(head),
        onBody: (bytes, start, end) => this.#listener?.onBody(bytes, start, end),
        onEnd: () => {
          this.#isInBody = false;
          if (this.#state === "open") this.#listener?.onEnd();
        },
        onMalformed: (reason) =>
          reason === HEAD_TOO_LONG ? this.#refuseLongHead() : this.#refuse(400),
      },
      false,
    );
  }

  get remoteAddress(): string {
    return this.#socket.remoteAddress;
  }

  /** See `HttpResponse.isUnderMemoryPressure`. */
  get isUnderMemoryPressure(): boolean {
    const { usedBytes, limitBytes } = this.owner.memory;
    return usedBytes > limitBytes / 2;
  }

  onData(chunk: Uint8Array): void {
    if (this.#isOver) return;
    const before = this.#unparsed;
    const isInline = before === null && this.#canParse && this.owner.scheduler.hasTime("input");
    const rest = isInline ? this.#consume(chunk) : chunk;
    if (rest !== null) this.#unparsed = appendBytes(before, rest);
    this.#updateInput();
  }

  onDrain(): void {
    this.#isBlocked = false;
    this.#listener?.onWritable();
    this.#finishOutput();
  }

  onSent(): void {
    this.charge();
  }

  onEnd(): void {
    this.#hasClientEnded = true;
    this.#updateInput();
  }

  onClose(): void {
    this.close();
  }

  /** Closes after the call in flight, if there is one. */
  shutdown(): void {
    if (this.#listener === null) this.#closeAfterOutput();
  }

  /** Closes at once; queued output is lost. */
  close(): void {
    if (this.#state === "closed") return;
    this.#state = "closed";
    this.#stopReading();
    this.#socket.destroy();
    this.owner.memory.release(this.chargedBytes);
    this.owner.forget(this);
  }

  /** Updates the memory account. A socket that was never full may not report becoming empty. */
  charge(): void {
    if (this.#state === "closed") return;
    const { memory } = this.owner;
    // The rest of a chunk keeps the whole chunk in memory.
    const unparsedBytes = this.#unparsed?.buffer.byteLength ?? 0;
    const inputBytes = this.#headBytes + this.#bufferedBytes() + unparsedBytes;
    const moreBytes = inputBytes + this.#socket.queuedBytes() - this.chargedBytes;
    memory.take(moreBytes);
    this.chargedBytes += moreBytes;
    if (moreBytes > 0 && memory.usedBytes > memory.capBytes) this.owner.shedLoad();
  }

  /** Queues output. Returns false while the socket is full. */
  write(data: HttpBody): boolean {
    if (typeof data !== "string") this.#flush(data);
    else {
      this.#output += data;
      const lengthMax = this.isUnderMemoryPressure ? SHORT_QUEUE_BYTES : COALESCED_CHARACTERS_MAX;
      if (this.#output.length > lengthMax) this.#flush();
      else this.owner.scheduler.add(this.#outputTask, "output");
    }
    return !this.#isBlocked;
  }

  holdInput(isHeld: boolean): void {
    this.#isInputHeld = isHeld;
    this.#updateInput();
  }

  /** Stops parsing HTTP. All further input goes to the listener. */
  upgrade(bufferedBytes: () => number): void {
    this.#state = "upgraded";
    this.#bufferedBytes = bufferedBytes;
  }

  /** The current response is complete. The rest of its request is discarded. */
  responded(keepsAlive: boolean): void {
    this.#endExchange();
    if (keepsAlive && !this.owner.isStopping) this.#updateInput();
    else this.#closeAfterOutput();
  }

  get #isOver(): boolean {
    return this.#state === "closing" || this.#state === "closed";
  }

  get #canParse(): boolean {
    if (this.#isInBody || this.#state === "upgraded") return !this.#isInputHeld;
    return this.#response === null && !this.#isBlocked;
  }

  /** Parses one slice, at most to the end of a request, and returns the rest. */
  #consume(bytes: Uint8Array): Uint8Array | null {
    const slice = bytes.length > SLICE_BYTES ? bytes.subarray(0, SLICE_BYTES) : bytes;
    let count = slice.length;
    if (this.#state === "upgraded") this.#listener?.onBody(bytes, 0, count);
    else count = this.#reader.pushMessage(slice, 0);
    return count === bytes.length || this.#isOver ? null : bytes.subarray(count);
  }

  #parse(): void {
    if (this.#unparsed !== null && this.#canParse) {
      this.#unparsed = this.#consume(this.#unparsed);
      return this.#updateInput();
    }
    if (!this.#hasClientEnded || this.#isOver) return;
    // As in Go, the end of input cancels a call. Other requests are still answered (`nc -N`).
    const isIdle = this.#response === null && this.#unparsed === null;
    const isCutOff = this.#isInBody && this.#unparsed === null;
    if (!isCutOff && this.#listener?.onHalfClose?.() === true) return;
    if (isIdle || this.#listener !== null) this.#closeAfterOutput();
  }

  #updateInput(): void {
    const unparsedBytes = this.#unparsed?.length ?? 0;
    if (this.#hasClientEnded || (unparsedBytes > 0 && this.#canParse)) {
      const { user, address } = this.owner.clients.partyOf(this.remoteAddress);
      this.owner.scheduler.add(this.#inputTask, "request", user ?? hostOf(address));
    }
    const isFull = unparsedBytes > UNPARSED_BYTES_MAX;
    if (isFull && !this.#isPaused) this.#socket.pause();
    if (!isFull && this.#isPaused) this.#socket.resume();
    this.#isPaused = isFull;
    this.charge();
  }

  #begin(head: Head): void {
    const fault = faultOf(head);
    if (fault !== null) return this.#refuse(400, fault);
    const expectation = head.fields.get("expect");
    if (expectation !== undefined) {
      if (expectation.toLowerCase() !== "100-continue") return this.#refuse(417);
      if (head.line[2] !== "HTTP/1.0") this.write(`${statusLine(100)}\r\n\r\n`);
    }
    const response = new Http1Response(this, head);
    this.#response = response;
    this.#isInBody = true;
    this.#headBytes = Math.max(head.textBytes, head.line[1].length + headersBytes(head.fields));
    this.idleSinceMs = Infinity;
    const listener = this.#handler(requestOf(head, this.#socket), response);
    if (this.#response === response) this.#listener = listener;
  }

  /** Answers a malformed request as Go's server does, and closes the connection. */
  #refuse(status: number, detail = ""): void {
    const isAnswered = this.#isInBody && (this.#response?.hasBegun ?? true);
    if (!isAnswered) {
      const line = statusLine(status) + detail;
      const fields = "Content-Type: text/plain; charset=utf-8\r\nConnection: close";
      this.write(`${line}\r\n${fields}\r\n\r\n${line.slice("HTTP/1.1 ".length)}`);
    }
    this.#closeAfterOutput();
  }

  #refuseLongHead(): void {
    const { limitLog, clients } = this.owner;
    limitLog.reached("request head too large", clients.partyOf(this.remoteAddress));
    this.#refuse(431);
  }

  #closeAfterOutput(): void {
    if (this.#state === "closed") return;
    this.#state = "closing";
    this.#stopReading();
    this.#updateInput();
    this.owner.scheduler.add(this.#outputTask, "output");
  }

  #stopReading(): void {
    const listener = this.#listener;
    this.#reader.stop();
    this.#unparsed = null;
    this.#endExchange();
    listener?.onAbort();
  }

  #endExchange(): void {
    if (this.#response !== null) this.#response.connection = null;
    this.#response = null;
    this.#listener = null;
    this.#headBytes = 0;
    this.#isInputHeld = false;
    this.idleSinceMs = this.owner.clock.monotonicMs();
  }

  #flush(tail?: Uint8Array): void {
    if (this.#state === "closed" || (this.#output === "" && tail === undefined)) return;
    const text = Buffer.from(this.#output);
    this.#output = "";
    const bytes = tail === undefined ? text : Buffer.concat([text, tail]);
    const highWaterBytes = this.isUnderMemoryPressure ? SHORT_QUEUE_BYTES : undefined;
    if (!this.#socket.write(bytes, highWaterBytes)) this.#isBlocked = true;
    this.charge();
  }

  #finishOutput(): void {
    this.#flush();
    if (this.#state !== "closing") return this.#updateInput();
    if (this.owner.isStopping && this.#socket.queuedBytes() === 0) closeWhenSent(this.#socket);
    else this.#socket.end();
  }
}

/** Frames one response. */
class Http1Response implements HttpResponse {
  /** Null once the response has ended. */
  connection: Http1Connection | null;
  hasBegun = false;
  readonly #isHttp10: boolean;
  readonly #hasBody: boolean;
  #keepsAlive: boolean;
  #isChunked = false;
  /** What is missing of the chunk whose size was sent, in bytes. */
  #owedBytes = 0;

  constructor(connection: Http1Connection, { line, fields }: Head) {
    this.connection = connection;
    this.#hasBody = line[0] !== "HEAD";
    this.#isHttp10 = line[2] === "HTTP/1.0";
    const options = fields.get("connection") ?? "";
    this.#keepsAlive = this.#isHttp10
      ? /\bkeep-alive\b/i.test(options)
      : !/\bclose\b/i.test(options);
  }

  get isUnderMemoryPressure(): boolean {
    return this.connection?.isUnderMemoryPressure ?? false;
  }

  send({ status, headers, body }: HttpReply): void {
    this.#writeHead(status, headers, `Content-Length: ${Buffer.byteLength(body)}\r\n`);
    this.write(body);
    this.end();
  }

  begin(status: number, headers: HttpHeaders): void {
    // HTTP/1.0 has no chunks: closing the connection ends the body.
    if (this.#isHttp10) this.#keepsAlive = false;
    this.#isChunked = !this.#isHttp10 && this.#hasBody;
    this.#writeHead(status, headers, this.#isChunked ? "Transfer-Encoding: chunked\r\n" : "");
  }

  write(chunk: HttpBody): boolean {
    const { connection } = this;
    if (connection === null || !this.#hasBody || chunk.length === 0) return true;
    if (!this.#isChunked) return connection.write(chunk);
    if (this.#owedBytes > 0) {
      this.#owedBytes -= Buffer.byteLength(chunk);
      const isWritable = connection.write(chunk);
      return this.#owedBytes > 0 ? isWritable : connection.write("\r\n");
    }
    const size = `${Buffer.byteLength(chunk).toString(16)}\r\n`;
    if (typeof chunk === "string") return connection.write(`${size}${chunk}\r\n`);
    return connection.write(Buffer.concat([Buffer.from(size), chunk, Buffer.from("\r\n")]));
  }

  announceLine(bytes: number): void {
    if (!this.#isChunked) return;
    this.#owedBytes = bytes;
    this.connection?.write(`${bytes.toString(16)}\r\n`);
  }

  end(): void {
    if (this.#isChunked) this.connection?.write("0\r\n\r\n");
    this.connection?.responded(this.#keepsAlive);
  }

  abort(): void {
    this.connection?.responded(false);
  }

  holdInput(isHeld: boolean): void {
    this.connection?.holdInput(isHeld);
  }

  upgrade(bufferedBytes: () => number): void {
    this.hasBegun = true;
    this.#keepsAlive = false;
    this.connection?.upgrade(bufferedBytes);
  }

  #writeHead(status: number, headers: HttpHeaders, framing: string): void {
    if (this.connection === null) return;
    const { clock, date, isStopping } = this.connection.owner;
    this.hasBegun = true;
    let head = `${statusLine(status)}\r\n`;
    for (const [name, value] of headers) head += `${name}: ${value}\r\n`;
    if (!this.#keepsAlive || isStopping) head += "Connection: close\r\n";
    else if (this.#isHttp10) head += "Connection: keep-alive\r\n";
    this.connection.write(`${head}Date: ${date.format(clock.wallMs())}\r\n${framing}\r\n`);
  }
}

/** Null for a valid request head. Otherwise what Go appends to "400 Bad Request". */
function faultOf({ line: [method, target, version], fields }: Head): string | null {
  if (/[^!-~\x80-\xff]/.test(method + target) || !/^HTTP\/1\.\d$/.test(version)) return "";
  if (version === "HTTP/1.0" && fields.has("transfer-encoding")) return "";
  const host = fields.get("host");
  if (host === undefined) return version === "HTTP/1.0" ? null : ": missing required Host header";
  // Several Host headers were joined; it would be unclear which one counts (RFC 9112 §3.2).
  if (host.includes(", ")) return "";
  return /[^!$%&'()*+,\-.0-9:;=@A-Z[\]_a-z~]/.test(host) ? ": malformed Host header" : null;
}
